/**
 * A program under `balsa lock` exits before the next holder starts, no matter how balsa or the program is terminated.
 */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { Lock } from "../../../mod.ts";
import { balsa, Machines } from "../../support/machines.ts";
import { until } from "../../support/until.ts";

/** The duration of the lock's lease. It is long enough for a signal to arrive before the lease expires. */
const leaseMs = 4_000;

/** A preload script that delays balsa before it installs a signal handler, as a busy machine might. */
const slowToListen = `
const listen = Deno.addSignalListener;
Deno.addSignalListener = (...args) => {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);
  listen(...args);
};`;

/** A one-node store, and programs that run under one of its locks. */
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
    return [...balsa, "lock", "job", "--lease", `${leaseMs}ms`, ...this.machines.serversFlag("n1"), "--"];
  }

  /**
   * Runs a shell command under the lock. Waits until the command has written process ids to the file `$0`, and returns
   * those ids.
   */
  async run(
    line: string,
    env: Readonly<Record<string, string>> = {},
  ): Promise<{ readonly process: Deno.ChildProcess; readonly work: readonly number[] }> {
    const file = await Deno.makeTempFile({ dir: this.machines.directory });
    const process = new Deno.Command(Deno.execPath(), {
      args: [...this.#words, "/bin/sh", "-c", line, file],
      env,
      stdin: "null",
      stdout: "null",
      stderr: "piped",
    }).spawn();
    await until("the program to start", async () => (await Deno.readTextFile(file)).endsWith("\n"));
    const work = (await Deno.readTextFile(file)).trim().split(/\s+/).map(Number);
    for (const id of [process.pid, ...work]) this.#started.add(id);
    return { process, work };
  }

  /** Runs a shell command under the lock on a terminal, and types `typed` once the command has printed "ready". */
  async type(line: string, typed: string): Promise<string> {
    const preload = `${this.machines.directory}/slow_to_listen.js`;
    await Deno.writeTextFile(preload, slowToListen);
    const words = [Deno.execPath(), ...this.#words.toSpliced(1, 0, `--preload=${preload}`), "sh", "-c", line].map((
      word,
    ) => `'${word.replaceAll("'", "'\\''")}'`);
    const process = new Deno.Command("script", {
      // Without `exec`, some shells keep running after their last command, and then exit with code 130 after Ctrl-C.
      args: ["-qfec", `exec ${words.join(" ")}`, "/dev/null"],
      stdin: "piped",
      stdout: "piped",
      stderr: "null",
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

  /** Acquires the lock as the next holder, and asserts that none of the processes in `work` is still running. */
  async next(work: readonly number[]): Promise<void> {
    await using clerk = this.machines.client("n1");
    await using _held = await new Lock(clerk, "job").acquire();
    assertEquals(work.filter(isRunning), []);
  }

  /** Kills the processes that a failed test has left behind. */
  async [Symbol.asyncDispose](): Promise<void> {
    for (const id of this.#started) if (isRunning(id)) Deno.kill(id, "SIGKILL");
    await this.machines[Symbol.asyncDispose]();
  }
}

/** Whether a process is running. A zombie does not count. */
function isRunning(id: number): boolean {
  const { stdout } = new Deno.Command("ps", { args: ["-o", "stat=", "-p", `${id}`] }).outputSync();
  return /^[^Z\s]/.test(new TextDecoder().decode(stdout).trim());
}

/** A script with a background command, a pipeline and a final command. */
const many = 'sleep 61 & a=$!; sleep 62 | sleep 63 & echo $$ $a $! > "$0"; wait; sleep 64';
const stubborn = `trap "" TERM HUP INT; ${many}`;

Deno.test("lock: a signal to balsa terminates the program and its children before the next holder starts", async () => {
  await using job = await Job.make();
  for (const [signal, code] of [["SIGTERM", 143], ["SIGHUP", 129], ["SIGINT", 130]] as const) {
    const { process, work } = await job.run(many);
    process.kill(signal);
    await job.next(work);
    const { code: found, stderr } = await process.output();
    assertEquals(found, code);
    assertStringIncludes(new TextDecoder().decode(stderr), `sh exited with code ${code}`);
  }
});

Deno.test("lock: without the tools for a guard, balsa warns, and a signal still terminates the program and its children", async () => {
  await using job = await Job.make();
  const path = `${job.machines.directory}/bin`;
  await Deno.mkdir(path);
  await Deno.symlink("/bin/sleep", `${path}/sleep`);
  const files = `${job.machines.directory}/files`;
  await Deno.mkdir(files);
  for (const missing of ["sh", "cat"]) {
    const { process, work } = await job.run(many, { PATH: path, TMPDIR: files });
    process.kill("SIGTERM");
    await job.next(work);
    const { code, stderr } = await process.output();
    assertEquals(code, 143);
    assertStringIncludes(new TextDecoder().decode(stderr), `Cannot guard /bin/sh: ${missing} is not on the PATH`);
    if (missing === "sh") await Deno.symlink("/bin/sh", `${path}/sh`);
  }
  assertEquals([...Deno.readDirSync(files)], []);
});

Deno.test("lock: the guard works although TMPDIR is not writable", async () => {
  await using job = await Job.make();
  const { process, work } = await job.run(many, { TMPDIR: "/nowhere" });
  process.kill("SIGKILL");
  await job.next(work);
  assertEquals(new TextDecoder().decode((await process.output()).stderr), "");
});

Deno.test("lock: if balsa is killed or paused, the program is terminated before the lease expires", async () => {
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

Deno.test("lock: a program that ignores signals keeps the lock, and is killed when the cluster becomes unreachable", async () => {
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

Deno.test("lock: a program's background processes keep the lock, unless they were started with setsid", async () => {
  await using job = await Job.make();
  const { process, work } = await job.run('sleep 3 & echo $! > "$0"');
  await job.next(work);
  const { code, stderr } = await process.output();
  assertEquals(code, 0);
  assertStringIncludes(new TextDecoder().decode(stderr), "has exited, but its background processes are still running");
  const daemon = await job.run('setsid sleep 60 2> /dev/null & sleep 0.5; echo $! > "$0"');
  assertEquals((await daemon.process.output()).code, 0);
  assert(daemon.work.every(isRunning));
});

Deno.test({
  name: "lock: on a terminal, the program reads the input and receives Ctrl-C once",
  ignore: Deno.build.os !== "linux",
  async fn() {
    await using job = await Job.make();
    assertMatch(await job.type('echo ready; read a < /dev/tty; echo "got $a"', "this\n"), /got this\r\nexit code 0$/);
    const counted =
      'trap "n=x$n" INT; echo ready; until [ -n "$n" ]; do sleep 0.1; done; sleep 0.8; echo "got $n."; exit 7';
    assertMatch(await job.type(counted, "\x03"), /got x\.\r\n.*exited with code 7\r\nexit code 7$/s);
  },
});
