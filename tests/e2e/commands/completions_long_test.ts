/** Presses Tab in zsh and asks fish, after the lines of `docs/install.md`. */
import { assertStringIncludes } from "@std/assert";
import { balsa } from "../../support/machines.ts";
import { testNeeding } from "../../support/requirements.ts";
import { shellCommand, Terminal } from "../../support/terminal.ts";

const guide = Deno.readTextFileSync(new URL("../../../docs/install.md", import.meta.url));
const setupFor = (shell) => new RegExp(`\`([^\`]*balsa completions ${shell}[^\`]*)\``).exec(guide)[1];

/** What is typed in the repository's root, and the word that it becomes. */
const completions = [
  ["balsa snapsh", "snapshot"],
  ["balsa node --lis", "--listen"],
  ["balsa import LICE", "LICENSE"],
  ["balsa snapshot verify LICE", "LICENSE"],
  ["balsa disk verify exampl", "examples"],
  ["balsa node --data exampl", "examples"],
  ["balsa node --backups exampl", "examples"],
  ["balsa get --tls-ca LICE", "LICENSE"],
];

/** Returns a home directory that has the `balsa` command. */
function createHome(stack) {
  const home = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.remove(path, { recursive: true }));
  const script = `#!/bin/sh\nexec ${shellCommand([Deno.execPath(), ...balsa])} "$@"\n`;
  Deno.writeTextFileSync(`${home}/balsa`, script, { mode: 0o755 });
  return home;
}

testNeeding("zsh", "Linux")("Tab completes commands, flags and paths in zsh", async () => {
  await using stack = new AsyncDisposableStack();
  const home = createHome(stack);
  const terminal = stack.use(new Terminal(`PATH="${home}:$PATH" ZDOTDIR="${home}" PS1='ready> ' zsh -f`, home));
  await terminal.type("", /ready> $/);
  await terminal.type(`bindkey -e; ${setupFor("zsh")}\r`, /\n.*ready> $/);
  for (const [typed, word] of completions) {
    // Ctrl-A moves to the start of the line, so that the completed line is printed instead of run.
    const [, line] = await terminal.type(`${typed}\t\x01echo \r`, /\n(balsa .*)\n.*ready> $/);
    assertStringIncludes(line, word);
  }
});

testNeeding("fish")("fish completes commands, flags and paths", async () => {
  await using stack = new AsyncDisposableStack();
  const home = createHome(stack);
  const script = [setupFor("fish"), ...completions.map(([typed]) => `echo (complete --do-complete '${typed}')`)];
  const env = { PATH: `${home}:${Deno.env.get("PATH")}`, XDG_CONFIG_HOME: home, XDG_DATA_HOME: home };
  const { stdout } = await new Deno.Command("fish", { args: ["-c", script.join("\n")], env, stderr: "inherit" })
    .output();
  const lines = new TextDecoder().decode(stdout).split("\n");
  for (const [at, [typed, word]] of completions.entries()) assertStringIncludes(lines[at], word, typed);
});
