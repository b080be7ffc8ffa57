/** Tests `token`, `--token` and BALSA_TOKEN: usage errors and output. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { KvServer } from "../../../kv/mod.ts";
import { withShell } from "../../../shell/common/session.ts";
import { runProgram } from "../../../shell/program.ts";
import { LineRunner } from "../../../shell/repl/line_runner.ts";
import { RecordedOutput } from "../fakes.ts";
import { slow } from "../../support/slow.ts";

async function balsa(words: string, variables: Readonly<Record<string, string>> = {}): Promise<string[]> {
  const output = new RecordedOutput();
  const sources = { variable: (name: string) => variables[name], readFile: () => "" };
  const code = await runProgram(words.split(" "), output, sources);
  return [String(code), output.results.join("\n"), output.notes[0]?.split("\n")[0] ?? ""];
}

const someToken = `ops.${"7f".repeat(32)}`;
const usageErrors: readonly (readonly [words: string, message: string])[] = [
  ["token", "use token list, add or remove"],
  ["token add ops --servers 127.0.0.1:1", "it has no rights; add --read, --write or --admin"],
  ["token add a.b --read --servers 127.0.0.1:1", "its name must be 1 to 64 letters"],
  ["token add ops --admin --prefix a --servers 127.0.0.1:1", "leave the prefix out, or admin"],
  ["token add ops --admin --servers 192.0.2.1:1", "tokens beyond this machine need TLS"],
  ["get k --token ops --servers 127.0.0.1:1", "it is not of the form that balsa token add prints"],
  [`get k --token ${someToken} --servers 127.0.0.1:1,192.0.2.1:1`, "the connection to 192.0.2.1:1"],
];

for (const [words, message] of usageErrors) {
  Deno.test(`tokens: balsa ${words.replace(someToken, "TOKEN")} fails with advice`, async () => {
    const [code, result, note = ""] = await balsa(words);
    assertEquals([code === "0", result], [false, ""]);
    assertStringIncludes(note, message);
    assertEquals(note.includes("7f7f"), false, "the message must not echo the secret");
  });
}

Deno.test("tokens: rights come only from the command line, never from the environment", async () => {
  const variables = { BALSA_ADMIN: "true", BALSA_READ: "true", BALSA_SERVERS: "127.0.0.1:1" };
  assertStringIncludes((await balsa("token add ops", variables))[2] ?? "", "it has no rights");
});

slow.test("tokens: add prints only the secret, list shows rights, and removing the last token disables access control", async () => {
  const dataDir = await Deno.makeTempDir({ prefix: "balsa-tokens-" });
  {
    const listen = "127.0.0.1:0";
    await using server = await KvServer.start({ id: "n1", listen, peers: { n1: listen }, dataDir });
    const env = { BALSA_SERVERS: server.address };
    const open = "There are no tokens: every client that can connect has full access";
    assertEquals(await balsa("token list", env), ["0", "", open]);
    const [, ops = ""] = await balsa("token add ops --admin", env);
    const asOps = { ...env, BALSA_TOKEN: ops };
    await balsa("token add app --read --write --prefix app/", asOps);
    assertEquals((await balsa("token list", asOps))[1]?.split("\n"), [
      "name  rights       keys",
      "ops   admin        all",
      'app   read, write  "app/"',
    ]);
    // A token from a file may have a byte-order mark and a line ending. A token from "docker run --env-file" may still
    // have its quotes.
    for (const written of [`\ufeff${ops}\r\n`, `"${ops}"`]) {
      assertEquals((await balsa("token list", { ...env, BALSA_TOKEN: written }))[0], "0");
    }
    assertStringIncludes((await balsa("get k", env))[2] ?? "", "this cluster requires a token");
    assertStringIncludes((await balsa("token remove ops", asOps))[2] ?? "", "is the last token with the right admin");
    assertEquals(await balsa("token remove app", asOps), ["0", "", ""]);
    assertEquals(await balsa("token remove ops", asOps), ["0", "", open]);
    assertEquals((await balsa("put k v", env))[0], "0");
  }
  await Deno.remove(dataDir, { recursive: true });
});

/** Opens a prompt, and runs `lines`. Returns the exit code, the results and the notes of each. */
function atPrompt(server: string, token: string | undefined, lines: readonly string[]): Promise<string[][]> {
  const output = new RecordedOutput();
  return withShell({ servers: [server], token, timeoutMs: null, output }, async (context) => {
    const runner = new LineRunner(context);
    const outcomes: string[][] = [];
    for (const line of lines) {
      const code = await runner.run(line);
      outcomes.push([String(code), output.results.splice(0).join("\n"), output.notes.splice(0).join("\n")]);
    }
    return outcomes;
  });
}

slow.test("tokens: a prompt without a token says how to reopen it, and the reopened prompt works", async () => {
  await using cleanup = new AsyncDisposableStack();
  const dataDir = await Deno.makeTempDir({ prefix: "balsa-tokens-" });
  cleanup.defer(() => Deno.remove(dataDir, { recursive: true }));
  const { address } = cleanup.use(await KvServer.start({ listen: "127.0.0.1:0", dataDir }));
  const reopen = "type exit, and open the shell again with the token in BALSA_TOKEN";

  const lockedOut = await atPrompt(address, undefined, [
    "token add ops --admin --write",
    "put k v",
    "token remove ops",
    "member remove n1",
    "leader transfer",
  ]);
  assertEquals(lockedOut.map(([code]) => code), ["0", "1", "1", "1", "1"]);
  for (const [, , notes = ""] of lockedOut) assertStringIncludes(notes, `no token. To use one, ${reopen}`);

  const output = new RecordedOutput();
  assertEquals(await runProgram(["token", "remove", "ops", "--servers", address], output), 1);
  assertStringIncludes(output.notes.join(), "\nPass an admin token in BALSA_TOKEN or with --token. If no admin token");

  const ops = lockedOut[0]?.[1];
  const [added = []] = await atPrompt(address, ops, ["token add app --read"]);
  assertEquals([added[0], added[2]?.includes(reopen)], ["0", false]);
  assertStringIncludes(added[2] ?? "", "This token will not be shown again");
  const [refused = []] = await atPrompt(address, added[1], ["put k v"]);
  assertStringIncludes(refused[2] ?? "", `To use another token, ${reopen}`);

  const [invalid = []] = await atPrompt(address, ops, ["member remove n9"]);
  assertEquals([invalid[0], invalid[2]?.includes(reopen)], ["1", false]);

  const reopened = await atPrompt(address, ops, ["put k v", "token remove app", "token remove ops", "put k w"]);
  assertEquals(reopened.map(([code]) => code), ["0", "0", "0", "0"]);
});
