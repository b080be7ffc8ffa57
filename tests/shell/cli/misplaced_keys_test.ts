/** A key that is given in place of the path of its file appears in no message. */
import { assert, assertRejects, assertStringIncludes, assertThrows } from "@std/assert";
import { Buffer } from "node:buffer";
import { inspect } from "node:util";
import { Clerk, KvServer, TlsFilesError } from "../../../mod.ts";
import type { SettingsSources } from "../../../shell/cli/settings.ts";
import { runProgram } from "../../../shell/program.ts";
import { slow } from "../../support/slow.ts";
import { RecordedOutput } from "../fakes.ts";

const secret = "MC4CAQAwBQYDK2VwBCIEIJ/1hnc3ZlcnktdGhpbmc+aXMtbWFkZS11cC1oZXJlIQ";
const pem = `-----BEGIN PRIVATE KEY-----\n${secret}\n-----END PRIVATE KEY-----\n`;
const forms = [secret, "5e".repeat(32), pem, pem.replaceAll("\n", "\\n"), pem.replaceAll("\n", " "), btoa(pem)];

function assertHidden(text: string, key: string): void {
  const part = key.includes(secret) ? secret.slice(24, 40) : key.slice(40, 56);
  assert(!text.includes(part), text);
}

async function errorOf(words: readonly string[], variables: Record<string, string> = {}, file = ""): Promise<string> {
  const output = new RecordedOutput();
  const sources: SettingsSources = { variable: (name) => variables[name], readFile: () => file };
  await runProgram([...words], output, sources);
  return [...output.results, ...output.notes].join("\n");
}

async function withDirectory(body: (directory: string, emptyFile: string) => Promise<void>): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const directory = cleanup.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
  await Deno.writeTextFile(`${directory}/empty.crt`, "");
  await body(directory, `${directory}/empty.crt`);
}

slow.test("misplaced keys: no command prints one from a flag or a variable", () =>
  withDirectory(async (directory, empty) => {
    const check = ["node", "--check", "--data", `${directory}/data`, "--listen", "127.0.0.1:0"];
    const servers = ["--servers", "127.0.0.1:1"];
    // The last two would pass the key to a child process.
    const commands = [
      check,
      ["get", "a", ...servers],
      ["start", "--data", `${directory}/local`],
      ["mapreduce", "worker", ...servers, "--read", directory, "--write", directory],
    ];
    for (const key of forms) {
      const messages = [await errorOf(check, { BALSA_NODE_KEY: key }), await errorOf([...check, "--node-key", key])];
      for (const command of commands) {
        const files = { BALSA_TLS_CERT: empty, BALSA_TLS_KEY: empty, BALSA_TLS_CA: empty };
        for (const name of Object.keys(files)) messages.push(await errorOf(command, { ...files, [name]: key }));
        messages.push(await errorOf([...command, "--tls-key", key], files));
      }
      for (const message of messages) {
        assert(/not be the key itself|not the file's contents/.test(message), message);
        assertHidden(message, key);
      }
    }
  }));

Deno.test("misplaced keys: a syntax error in a setting does not quote one", async () => {
  for (
    const file of [`tls-key = ${pem}`, `tls-key = ${pem.replace("IQ\n", "==\n")}`, `node-key = "${secret}`, secret]
  ) {
    const message = await errorOf(["node", "--config", "node.toml"], {}, file);
    assertStringIncludes(message, "Cannot use node.toml, line");
    assertHidden(message, secret);
  }
  const message = await errorOf(["node"], { BALSA_NODE_KEY: `"${secret}` });
  assertStringIncludes(message, "Cannot use BALSA_NODE_KEY: its opening quote");
  assertHidden(message, secret);
});

Deno.test("misplaced keys: a program's error has none, even in its cause, but names a missing file", () =>
  withDirectory(async (dataDir, empty) => {
    const refusalOf = (key: unknown): Error =>
      assertThrows(
        () => new Clerk(["127.0.0.1:1"], { tls: { cert: empty, ca: empty, key: key as string } }),
        TlsFilesError,
      );
    for (const key of forms) {
      for (const given of [key, Buffer.from(key)]) assertHidden(inspect(refusalOf(given)), key);
      const start = () => KvServer.start({ dataDir: `${dataDir}/data`, listen: "127.0.0.1:0", nodeKey: key });
      assertHidden(inspect(await assertRejects(start, Error, "not be the key itself")), key);
    }
    const missing = `${dataDir}/a-directory-with-a-long-name/n1.key`;
    assertStringIncludes(refusalOf(missing).message, `${missing}: there is no such file`);
  }));
