/**
 * Runs the commands of a guide or a message in a shell.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { shellWord } from "../../raft/common/errors/advice.ts";
import { configFlags } from "./deno_config.ts";
import { Subprocess } from "./subprocess.ts";

const root = fileURLToPath(new URL("../../", import.meta.url));

/** Runs a script in which `deno` and `balsa` are this checkout's. Returns what it printed, and throws if it fails. */
export async function runScript(script: string, cwd: string): Promise<string> {
  const flags = (await configFlags("shell")).map((flag) => flag.replace("--config=", `--config=${root}`));
  const functions = [
    `deno() { ${shellWord(Deno.execPath())} "$@"; }`,
    `balsa() { deno run -qA ${[...flags, `${root}shell/main.ts`].map(shellWord).join(" ")} "$@"; }`,
  ];
  await using shell = new Subprocess(["sh", "-ec", [...functions, script].join("\n")], { cwd });
  if (await shell.exit(600_000) !== 0) throw new Error(`Cannot run ${script}: ${shell.printed}`);
  return shell.printed;
}
