/** What runs under `balsa lock` has ended when the next holder begins, however balsa or its program are ended. On real processes. */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { Lock } from "../../mod.ts";
import { balsa, Machines } from "../support/machines.ts";
import { until } from "../support/until.ts";

/** Long enough for a signal to arrive before it ends. */
const leaseMs = 4_000;

/** Holds balsa up before it listens for a signal, as a busy machine may. */
const slowToListen = `
const listen = Deno.addSignalListener;
Deno.addSignalListener = (...args) => {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);
  listen(...args);
};`;

/** A store, and programs that run under a lock of it. */
class Job implements AsyncDisposable {
  readonly machines: Machines;
  readonly #started = new Set<number>();

  private constructor(machines: Machines) {
    this.machines = machines;
  }

  static async make(): Promise<Job> {
    const machines = new Machines("n1");
    machines.start("n1");
    await machines.put("color", "blue", "n1");
    return new Job(machines);
  }

  get #words(): string[] {
    return [...balsa, "lock", "job", "--lease", `${leaseMs}`, ...this.machines.serversFlag("n1"), "--"];
  }

  /** Runs a line of `sh` under the lock. Resolves when the line has written process ids to `$0`, with those. */
  async run(
    line: string,
    env: Readonly<Record<string, string>> = {},
  ): Promise<{ readonly process: Deno.ChildProcess; readonly work: readonly number[] }> {
    const file = await Deno.makeTempFile({ dir: this.machines.directory });
    const process = new Deno.Command(Deno.execPath(), {
      args: [...this.#words, "/bin/sh", "-c", line, file],
      env,
      ...{ stdin: "null", stdout: "null", stderr: "piped" } as const,
    }).spawn();
    await until("the program to start", async () => (await Deno.readTextFile(file)).endsWith("\n"));
    const work = (await Deno.readTextFile(file)).trim().split(/\s+/).map(Number);
    for (const id of [process.pid, ...work]) this.#started.add(id);
    return { process, work };
  }

  /** Runs a line of `sh` under the lock, on a terminal where this is typed once the line has written "ready". */
  async type(line: string, typed: string): Promise<string> {
    const preload = `${this.machines.directory}/slow_to_listen.js`;
    await Deno.writeTextFile(preload, slowToListen);
    const words = [Deno.execPath(), ...this.#words.toSpliced(1, 0, `--preload=${preload}`), "sh", "-c", line].map((
      word,
    ) => `'${word.replaceAll("'", "'\\''")}'`);
    const process = new Deno.Command("script", {
      // Some shells stay beside their last command, and end with 130 themselves after Ctrl-C.
      args: ["-qfec", `exec ${words.join(" ")}`, "/dev/null"],
      ...{ stdin: "piped", stdout: "piped", stderr: "null" } as const,
    }).spawn();
    const input = process.stdin.getWriter();
    let shown = "";
    for await (const text of process.stdout.pipeThrough(new TextDecoderStream())) {
      if (!shown.includes("ready") && (shown + text).includes("ready")) {
        await input.write(new TextEncoder().encode(typed));
      }
      shown += text;
    }
    await input.close().catch(() => {});
    return `${shown}exit code ${(await process.status).code}`;
  }

  /** Takes the lock, and asserts that none of these runs then. */
  async next(work: readonly number[]): Promise<void> {
    await using clerk = this.machines.client("n1");
    await using _held = await new Lock(clerk, "job").acquire();
    assertEquals(work.filter(isRunning), []);
  }

  /** Ends what a failed test has left. */
  async [Symbol.asyncDispose](): Promise<void> {
    for (const id of this.#started) if (isRunning(id)) Deno.kill(id, "SIGKILL");
    await this.machines[Symbol.asyncDispose]();
  }
}

/** Whether a process runs; one that has ended may still be listed. */
function isRunning(id: number): boolean {
  const { stdout } = new Deno.Command("ps", { args: ["-o", "stat=", "-p", `${id}`] }).outputSync();
  return /^[^Z\s]/.test(new TextDecoder().decode(stdout).trim());
}

/** Two commands of one shell, a pipeline, and something in the background. */
const many = 'sleep 61 & a=$!; sleep 62 | sleep 63 & echo $$ $a $! > "$0"; wait; sleep 64';
const stubborn = `trap "" TERM HUP INT; ${many}`;

Deno.test("lock: a signal to balsa ends all that its program has started, before the next holder begins", async () => {
  await using job = await Job.make();
  for (const [signal, code] of [["SIGTERM", 143], ["SIGHUP", 129], ["SIGINT", 130]] as const) {
    const { process, work } = await job.run(many);
    process.kill(signal);
    await job.next(work);
    const { code: found, stderr } = await process.output();
    assertEquals(found, code);
    assertStringIncludes(new TextDecoder().decode(stderr), `sh has ended with exit code ${code}`);
  }
});

Deno.test("lock: without a shell beside it, or a place for files, a signal still ends all of the program", async () => {
  await using job = await Job.make();
  const path = `${job.machines.directory}/bin`;
  await Deno.mkdir(path);
  await Deno.symlink("/bin/sleep", `${path}/sleep`);
  const files = `${job.machines.directory}/files`;
  await Deno.mkdir(files);
  for (const env of [{ PATH: path, TMPDIR: files }, { TMPDIR: "/nowhere" }]) {
    const { process, work } = await job.run(many, env);
    process.kill("SIGTERM");
    await job.next(work);
    assertEquals((await process.output()).code, 143);
  }
  assertEquals([...Deno.readDirSync(files)], []);
});

Deno.test("lock: what balsa cannot end itself, as it was killed or stopped, ends before the lease does", async () => {
  await using job = await Job.make();
  for (const signal of ["SIGKILL", "SIGSTOP"] as const) {
    for (const line of [many, stubborn]) {
      const { process, work } = await job.run(line);
      process.kill(signal);
      await job.next(work);
      if (signal === "SIGSTOP") process.kill("SIGCONT");
      const { code } = await process.output();
      assertEquals(code, signal === "SIGKILL" ? 137 : 1);
    }
  }
});

Deno.test("lock: a program that ignores signals keeps the lock, and loses it with its life when the cluster is gone", async () => {
  await using job = await Job.make();
  const { process, work } = await job.run(stubborn);
  process.kill("SIGTERM");
  await new Promise((resolve) => setTimeout(resolve, 2 * leaseMs));
  assertEquals(work.filter(isRunning), [...work]);
  await job.machines.kill("n1");
  const { code, stderr } = await process.output();
  assertEquals([code, work.filter(isRunning)], [1, []]);
  assertMatch(new TextDecoder().decode(stderr), /could not be renewed in time|is lost/);
  job.machines.start("n1");
  await job.next(work);
});

Deno.test("lock: what a program leaves in the background keeps the lock, and what it starts with setsid does not", async () => {
  await using job = await Job.make();
  const { process, work } = await job.run('sleep 3 & echo $! > "$0"');
  await job.next(work);
  const { code, stderr } = await process.output();
  assertEquals(code, 0);
  assertStringIncludes(new TextDecoder().decode(stderr), "has ended, but not what it left in the background");
  const daemon = await job.run('setsid sleep 60 2> /dev/null & sleep 0.5; echo $! > "$0"');
  assertEquals((await daemon.process.output()).code, 0);
  assert(daemon.work.every(isRunning));
});

Deno.test({
  name: "lock: on a terminal, its program reads what is typed, and gets Ctrl-C once",
  ignore: Deno.build.os !== "linux",
  async fn() {
    await using job = await Job.make();
    assertMatch(await job.type('echo ready; read a < /dev/tty; echo "got $a"', "this\n"), /got this\r\nexit code 0$/);
    const counted =
      'trap "n=x$n" INT; echo ready; until [ -n "$n" ]; do sleep 0.1; done; sleep 0.8; echo "got $n."; exit 7';
    assertMatch(await job.type(counted, "\x03"), /got x\.\r\n.*exit code 7\r\nexit code 7$/s);
  },
});
