/**
 * `balsa lock` and `balsa connect --` run a user's program together with a guard: a watchdog process that kills the
 * program if `balsa` dies or hangs. These tests cover what the program inherits, such as environment variables, and
 * what happens if the guard is unavailable. `lock_long_test.ts` tests the guard itself.
 */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { Lock } from "../../../mod.ts";
import { Machines } from "../../support/machines.ts";
import { processesWith } from "../../support/processes.ts";
import { RunningCommand } from "../../support/running_command.ts";

async function oneNode(): Promise<Machines> {
  const machines = new Machines("n1");
  machines.start("n1");
  await machines.put("color", "blue", "n1");
  return machines;
}

/** Returns the arguments of `balsa lock` and of `balsa connect` that precede the program to run. */
function runners(machines: Machines): { readonly lock: string[]; readonly connect: string[] } {
  const servers = machines.serversFlag("n1");
  return {
    lock: ["lock", "job", ...servers, "--"],
    connect: ["connect", "--listen", "127.0.0.1:0", ...servers, "--"],
  };
}

Deno.test("guard: the program gets every variable, including those that a shell drops or resets", async () => {
  await using machines = await oneNode();
  const env = {
    "my.setting": "a b\n'c' ${HOME} \\_ #",
    "INPUT_MY-NAME": "",
    "-i": "1",
    "größe": "2",
    IFS: ":",
    OPTIND: "7",
  };
  // `balsa` starts the program through `env`, which could mistake a path with an equals sign for an assignment.
  const odd = `${machines.directory}/a=b`;
  await Deno.symlink(Deno.execPath(), odd);
  const print = ["eval", "console.log(JSON.stringify(Deno.env.toObject()))"];
  const { lock, connect } = runners(machines);
  for (const words of [[...lock, Deno.execPath()], [...connect, odd]]) {
    await using command = new RunningCommand([...words, ...print], { env });
    assertEquals(await command.exit(), 0, command.printed);
    // On standard error, `connect` warns that the program has not opened the database.
    const found: Record<string, string> = JSON.parse(
      command.printed.replace(/balsa: The program has not opened.*\n/, ""),
    );
    assertEquals(Object.fromEntries(Object.keys(env).map((name) => [name, found[name]])), env);
    assertEquals(Object.keys(found).filter((name) => name.startsWith("BALSA_CARRIED")), []);
  }
  await using missing = new RunningCommand([...lock, "no-such-program"], { env });
  assertEquals(await missing.exit(), 1);
  assertStringIncludes(missing.printed, "there is no such program");
});

Deno.test("guard: if no directory is writable, balsa warns and runs the program", async () => {
  await using machines = await oneNode();
  const preload = 'Deno.makeTempDirSync = () => { throw new Error("Read-only file system"); };';
  for (const words of Object.values(runners(machines))) {
    await using command = new RunningCommand([...words, "echo", "has run"], { preload });
    assertEquals(await command.exit(), 0);
    assertStringIncludes(command.printed, "Cannot guard echo: no temporary directory is writable");
    assertStringIncludes(command.printed, "has run");
  }
});

function signalIfRunning(id: number, signal: Deno.Signal): void {
  try {
    Deno.kill(id, signal);
  } catch (error) {
    if (!(error instanceof Deno.errors.NotFound)) throw error;
  }
}

Deno.test({
  name: "guard: balsa warns if the guard is killed, and still ends the program",
  ignore: Deno.build.os !== "linux",
  async fn() {
    await using machines = await oneNode();
    const words = [...runners(machines).connect, "sh", "-c", "echo ready; exec sleep 50"];
    await using command = new RunningCommand(words, { env: { TMPDIR: machines.directory } });
    await command.prints("ready");
    await command.until("the guard to be gone", () => {
      const guards = processesWith(`balsa-guard ${machines.directory}/`);
      for (const line of guards) signalIfRunning(parseInt(line), "SIGKILL");
      return guards.length === 0;
    });
    // `balsa` notices that the guard is dead when a write to the guard's pipe fails. That pipe may stay open briefly
    // after the guard has vanished from the process list, so the signal is repeated.
    await command.until("the warning", () => {
      command.signal("SIGTERM");
      return command.printed.includes("Cannot guard sh: the guard process was killed");
    });
    assertEquals(await command.exit(), 143);
  },
});

/** Emulates Windows, which has no process groups and no SIGQUIT. */
const windows = `
const { kill, addSignalListener } = Deno;
Deno.kill = (id, signal) => {
  if (id <= 0) throw new TypeError("Invalid pid");
  kill(id, signal);
};
Deno.addSignalListener = (signal, listener) => {
  if (signal === "SIGQUIT") throw new TypeError("Unsupported signal");
  addSignalListener(signal, listener);
};
Object.defineProperty(Deno, "build", { value: { ...Deno.build, os: "windows" } });`;

Deno.test("guard: on emulated Windows, balsa warns, and ends the program's process tree when the lock is lost", async () => {
  await using machines = await oneNode();
  const { directory } = machines;
  await Deno.writeTextFile(`${directory}/taskkill`, '#!/bin/sh\necho "$@" >"$0.args"\n', { mode: 0o755 });
  const program = ["sh", "-c", 'trap "" TERM; echo "pid $$."; exec sleep 100'];
  await using command = new RunningCommand([
    "lock",
    "job",
    "--lease=5s",
    ...machines.serversFlag("n1"),
    "--",
    ...program,
  ], {
    preload: windows,
    env: { PATH: `${directory}:${Deno.env.get("PATH")}` },
  });
  await command.prints("pid ");
  await machines.kill("n1");
  assertEquals(await command.exit(), 1);
  assertStringIncludes(command.printed, "Cannot guard sh: there is no guard on Windows");
  const [, pid] = /pid (\d+)\./.exec(command.printed) ?? [];
  assertEquals(await Deno.readTextFile(`${directory}/taskkill.args`), `/PID ${pid} /T /F\n`);
});

Deno.test("guard: under nohup, the program ignores SIGHUP", async () => {
  await using machines = await oneNode();
  const words = [...runners(machines).lock, "sh", "-c", "kill -s HUP $$ $PPID; echo survived"];
  await using command = new RunningCommand(words, { wrapper: ["nohup"] });
  assertEquals([await command.exit(), command.printed], [0, "survived\n"]);
});

Deno.test("guard: a signal ends the wait for a lock, and the program never runs", async () => {
  await using machines = await oneNode();
  await using clerk = machines.client("n1");
  await using _held = await new Lock(clerk, "job", { leaseMs: 60_000 }).acquire();
  const preload = `
    const listen = Deno.addSignalListener;
    Deno.addSignalListener = (signal, listener) => (listen(signal, listener), console.log(signal));`;
  await using command = new RunningCommand([...runners(machines).lock, "echo", "has run"], { preload });
  await command.prints("SIGTERM");
  command.process.kill("SIGTERM");
  assertEquals(await command.exit(), 143);
  assertStringIncludes(command.printed, "Interrupted: echo was not started");
  assert(!command.printed.includes("has run"));
});
