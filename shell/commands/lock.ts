/**
 * `lock NAME -- command`: runs a program while a lock is held.
 *
 * @module
 */
import { Lock } from "../../kv/internal.ts";
import { CommandFailed, UsageError } from "../common/failure.ts";
import { type Flags, milliseconds } from "../common/command.ts";
import { runGuarded } from "../process/run_guarded.ts";
import { Termination } from "../process/signals.ts";
import { call, type ShellCommand, type ShellContext } from "../common/session.ts";

/** The `lock` command. */
export const lockCommand: ShellCommand = {
  name: "lock",
  arguments: "<name> [command...]",
  usage: "<name> -- <command>",
  description: "Run a command while holding a lock, with the fencing token in BALSA_LOCK_TOKEN",
  details: [
    "`balsa lock` passes its whole environment to the command, and controls it as",
    "follows:",
    "",
    "- `balsa` receives SIGTERM, SIGINT or SIGHUP: All processes get the signal,",
    "  and the lock is held until they exit. Under `nohup`, SIGHUP is ignored.",
    "- The command leaves background processes: `balsa` reports this and waits",
    "  for them. Processes started with `setsid` may keep running.",
    "- The lock cannot be renewed: The command gets SIGTERM when a fifth of the",
    "  lease is left, and SIGKILL at a tenth. `--lease` sets the duration.",
    "- `balsa` is killed with SIGKILL: A small guard process sends SIGTERM",
    "  immediately, and SIGKILL before the lease expires.",
    "- `balsa` is suspended with Ctrl-Z or SIGSTOP: The command gets SIGKILL",
    "  before the lease expires, unless `balsa` resumes first.",
    "",
    "There are three exceptions:",
    "",
    "- On a terminal, where the command reads the keyboard, processes that it",
    "  leaves in the background keep running without the lock.",
    "- `balsa` cannot terminate a command that runs as another user, for example",
    "  under `sudo`, or a command on a suspended machine.",
    "- Surviving SIGKILL or a suspension of `balsa` needs the guard.",
    "  It requires `sh`, `cat`, `ls`,",
    "  `rm`, `sleep` and a writable `$TMPDIR`, `/var/tmp` or `/dev/shm`;",
    "  otherwise `balsa` warns and runs the command. Windows has no guard, and",
    "  `taskkill /T /F` ends the processes without time to clean up.",
    "",
    "If these cases matter, have the resource check the fencing token in",
    "`BALSA_LOCK_TOKEN`. `balsa connect -- COMMAND` runs its command in the same",
    "way.",
  ],
  options: [[
    "--lease <time:string>",
    "Time until the lock is released if this process dies; 10s by default",
  ]],
  run,
};

/** The environment variable that passes the lock's fencing token to the program. */
const tokenVariable = "BALSA_LOCK_TOKEN";

/** Default lease duration in milliseconds. */
const defaultLeaseMs = 10_000;

/**
 * Acquires the lock, runs the program and releases the lock. If the program fails, the command fails with the same exit
 * code. If the lock is lost, the command terminates the program and fails with exit code 1.
 */
async function run(context: ShellContext, flags: Flags, words: readonly string[]): Promise<void> {
  const [name = "", program, ...args] = words;
  if (program === undefined) {
    throw new UsageError(
      "Missing command: give it after --, as in: lock NAME -- command. To see a holder: locks show NAME",
    );
  }
  const leaseMs = flags.amount("lease", milliseconds, 100, Number.MAX_SAFE_INTEGER) ?? defaultLeaseMs;
  const lock = new Lock(context.clerk, name, { leaseMs });
  // A termination signal cancels the wait for the lock, so that this client leaves the lock's queue and does not delay
  // the clients behind it. Once the program is running, `runGuarded` forwards such signals to the program.
  using termination = new Termination();
  termination.signal.addEventListener("abort", () => {
    context.isLeaving = true;
  });
  const interrupted = (): CommandFailed => termination.failure(`${program} was not started`);
  await using held = await call(context, "lock", name, async ({ signal = context.signal }) => {
    try {
      return await lock.acquire({ signal: AbortSignal.any([signal, termination.signal]) });
    } catch (error) {
      throw termination.signal.aborted ? interrupted() : error;
    }
  });
  if (termination.signal.aborted) throw interrupted();
  const { code, isLeaseExpiring } = await runGuarded(program, args, {
    env: { [tokenVariable]: String(held.token) },
    stdinIsFree: context.stdinIsFree,
    signals: [held.signal, context.signal],
    lease: { durationMs: leaseMs, remainingMs: () => held.remainingMs },
    release: () => held[Symbol.asyncDispose](),
    note: (text) => context.output.note(text),
  });
  if (held.signal.aborted || isLeaseExpiring) {
    const { reason } = held.signal;
    const problem = reason instanceof Error
      ? reason.message
      : `Lock ${JSON.stringify(name)} could not be renewed in time`;
    throw new CommandFailed(`${problem}; ${program} was terminated`);
  }
  if (code !== 0) throw new CommandFailed(`${program} exited with code ${code}`, code);
}
