/**
 * A load for a rolling upgrade: processes whose Clerks append, read and contend for a lock.
 *
 * @module
 */

/** The number of Clerks in each client process. */
const clerks = 4;

/**
 * The maximum duration of a call, in milliseconds. Calls stay short because a leader transfers its leadership when it
 * receives SIGTERM.
 */
const longestCallMs = 5_000;

/**
 * The program of a client process. Arguments: `NAME SERVERS HOLDER_FILE`. Each Clerk appends to its own key and
 * verifies that it reads back each append exactly once. Each Clerk also appends to shared keys. Two more Clerks take
 * turns at a lock. The holder creates HOLDER_FILE and removes it before releasing the lock, so a second holder would
 * find the file. The process prints the number of completed calls, and exits when its input closes.
 */
export const clientProgram = (release: string): string => `
import { Clerk, Lock } from "${release}";
const [name, servers, holderFile] = Deno.args;
let [calls, turns, longestMs, isOver] = [0, 0, 0, false];
const timeoutMs = ${longestCallMs};
const run = async (key) => {
  await using clerk = new Clerk(servers.split(","), { timeoutMs });
  let expected = "";
  let counted = 0;
  for (let serial = 0; !isOver; serial++) {
    const timed = async (call) => {
      const startedMs = performance.now();
      const outcome = await call;
      longestMs = Math.max(longestMs, performance.now() - startedMs);
      calls++;
      return outcome;
    };
    const isPut = serial % 50 === 0;
    await timed(isPut ? clerk.put(key, serial + " ") : clerk.append(key, serial + " "));
    expected = (isPut ? "" : expected) + serial + " ";
    const found = await timed(clerk.get(key));
    if (found !== expected) throw new Error(key + " is " + found + ", not " + expected);
    // A watch history holds each value whole, so one ever longer value would displace the changes of other keys.
    await timed(clerk.append("shared/" + Math.floor(serial / 20), key + ";"));
    counted++;
  }
  return [key, counted];
};
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const contend = async () => {
  await using clerk = new Clerk(servers.split(","), { timeoutMs });
  for (; !isOver; turns++) {
    const held = await new Lock(clerk, "job", { leaseMs: 30_000 }).acquire();
    // This throws if another client holds the lock.
    Deno.writeTextFileSync(holderFile, name, { createNew: true });
    await pause(20);
    Deno.removeSync(holderFile);
    if (!await held.release()) throw new Error("the lock was lost");
    await pause(100 * Math.random());
  }
};
const contending = [contend(), contend()];
const running = Promise.all(Array.from({ length: ${clerks} }, (_, at) => run(name + at)));
Promise.all([running, ...contending]).catch((error) => {
  console.log(JSON.stringify({ calls, turns, longestMs, problem: String(error) }));
  Deno.exit(1);
});
const timer = setInterval(() => console.log(JSON.stringify({ calls, turns, longestMs })), 50);
for await (const _ of Deno.stdin.readable);
isOver = true;
const counted = Object.fromEntries(await running);
await Promise.all(contending);
clearInterval(timer);
console.log(JSON.stringify({ calls, turns, longestMs, counted }));
`;

/** The latest report of a client process. */
interface Progress {
  readonly calls: number;
  /** How often the process has held the lock. */
  readonly turns: number;
  readonly longestMs: number;
  readonly problem?: string;
  /** The number of appends to the shared keys, by client. */
  readonly counted?: Readonly<Record<string, number>>;
}

export const denoRun = ["run", "-qA", "--no-check", "--no-config"];

/** A process that runs several Clerks. */
export class ClientProcess {
  progress: Progress = { calls: 0, turns: 0, longestMs: 0 };
  readonly #child: Deno.ChildProcess;
  readonly #read: Promise<void>;

  constructor(program: string, name: string, servers: readonly string[], holderFile: string) {
    const args = [...denoRun, program, name, servers.join(","), holderFile];
    this.#child = new Deno.Command(Deno.execPath(), { args, stdin: "piped", stdout: "piped" }).spawn();
    this.#read = this.#follow();
  }

  async #follow(): Promise<void> {
    let rest = "";
    for await (const text of this.#child.stdout.pipeThrough(new TextDecoderStream())) {
      const lines = (rest + text).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines) this.progress = JSON.parse(line);
    }
  }

  async finish(): Promise<Progress> {
    await this.#child.stdin.close();
    await this.#read;
    await this.#child.status;
    return this.progress;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    try {
      this.#child.kill("SIGKILL");
    } catch (error) {
      if (!(error instanceof TypeError)) throw error; // The process has already exited.
    }
    await this.#child.stdin.close().catch(() => {});
    await this.#read;
    await this.#child.status;
  }
}
