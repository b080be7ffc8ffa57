/**
 * Uses `balsa start` on a terminal, as a new user does, under awkward conditions: the terminal device cannot be
 * reopened, as after `su`; it reports 0 columns, as in a container; and the data directory has a comma in its name.
 *
 * @module
 */
import { assertEquals, assertMatch } from "@std/assert";
import { stripVTControlCharacters } from "node:util";
import { freePorts } from "../support/free_ports.ts";
import { balsa } from "../support/machines.ts";
import { until } from "../support/until.ts";

/** A shell on a pseudo-terminal. */
class Terminal implements AsyncDisposable {
  /** The output so far, without control sequences. */
  shown = "";
  readonly #process: Deno.ChildProcess;
  readonly #input: WritableStreamDefaultWriter<Uint8Array>;
  readonly #read: Promise<void>;
  #hasExited = false;

  constructor(directory: string) {
    // The command below removes all permissions from the terminal device. Root would ignore that, unless it drops these
    // capabilities.
    const drop = Deno.uid() === 0 ? ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] : [];
    const flags = ["--data", `${directory}/Ada, Inc`, "--port", `${freePorts(1)[0]}`];
    const words = [...drop, Deno.execPath(), ...balsa, "start", ...flags]
      .map((word) => `'${word.replaceAll("'", "'\\''")}'`);
    this.#process = new Deno.Command("script", {
      args: ["-qfec", `stty cols 0 rows 0 && chmod 0 "$(tty)" && exec ${words.join(" ")}`, "/dev/null"],
      env: { SHELL: "/bin/sh", TERM: "xterm", XDG_STATE_HOME: directory },
      stdin: "piped",
      stdout: "piped",
    }).spawn();
    this.#input = this.#process.stdin.getWriter();
    this.#read = this.#collect();
  }

  async #collect(): Promise<void> {
    let raw = "";
    for await (const text of this.#process.stdout.pipeThrough(new TextDecoderStream())) {
      this.shown = stripVTControlCharacters(raw += text).replaceAll("\r", "");
    }
    await this.#process.status;
    this.#hasExited = true;
  }

  /** Types `keys`, and waits until the new output matches `expected`. */
  async type(keys: string, expected: RegExp): Promise<RegExpExecArray | null> {
    const start = keys === "" ? 0 : this.shown.length;
    await this.#input.write(new TextEncoder().encode(keys));
    await until(`${expected}`, () => expected.test(this.shown.slice(start)), { details: () => this.shown });
    return expected.exec(this.shown.slice(start));
  }

  /** Presses Ctrl-D, and returns the exit code. */
  async exit(): Promise<number> {
    await this.type("\x04", /\n/);
    await until("the shell to exit", () => this.#hasExited, { details: () => this.shown });
    return (await this.#process.status).code;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (!this.#hasExited) this.#process.kill("SIGKILL");
    await this.#input.close().catch(() => {});
    await this.#read;
  }
}

Deno.test({
  name: "terminal: a user pastes JSON, lists keys, and watches a failover",
  ignore: Deno.build.os !== "linux",
  async fn() {
    const directory = await Deno.makeTempDir();
    await using cleanup = new AsyncDisposableStack();
    cleanup.defer(() => Deno.remove(directory, { recursive: true }));
    await using terminal = new Terminal(directory);
    await terminal.type("", /balsa> $/);
    assertEquals(terminal.shown.match(/.*(?:warn|error).*/i), null);

    await terminal.type("put user {\r", /\.\.\.> $/);
    await terminal.type('\t"name": "Ada"\r}\r', /ok\nbalsa> $/);
    await terminal.type("put user [\r", /\.\.\.> $/);
    await terminal.type("\x03", /balsa> $/);
    await terminal.type("get user\r", /\n\{\n\s*"name": "Ada"\n\}\nbalsa> $/);
    await terminal.type("put color blue\r", /ok\nbalsa> $/);
    await terminal.type("scan --prefix c\r", /color +1 +blue\n[^]*balsa> $/);

    const [, leader] = await terminal.type("leader\r", /(n\d) at .*\nbalsa> $/) ?? [];
    const other = leader === "n1" ? "n2" : "n1";
    await terminal.type(`stop ${leader} --kill\r`, /2 of 3 nodes are up\nbalsa> $/);
    await terminal.type("append color -green\r", /ok\nbalsa> $/);
    await terminal.type(`stop ${other}\r`, /1 of 3 nodes is up, so calls wait.*\nbalsa> $/);
    await terminal.type(`restart ${leader}\r`, /2 of 3 nodes are up\nbalsa> $/);
    await terminal.type("get color\r", /blue-green\nbalsa> $/);
    await terminal.type("stop n4\r", /the nodes are n1, n2, n3[^]*balsa> $/);
    assertEquals(terminal.shown.match(/.*unexpectedly.*/), null);
    assertEquals(await terminal.exit(), 0);
    assertMatch(await Deno.readTextFile(`${directory}/balsa/history`), /^put user \{ "name": "Ada" \}\nget user\n/);
  },
});
