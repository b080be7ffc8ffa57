/**
 * Runs a user's program while a resource, such as a lock or an open port, is held for it. The program's descendants are
 * terminated together with the program, so that the next holder of the resource never starts while any of them is still
 * running.
 *
 * **Without a terminal** (systemd, cron, a script), the program leads its own process group, and this process forwards
 * signals to that group. Background processes count as part of the program, so the program counts as running until the
 * whole group has exited.
 *
 * **With a terminal**, the program stays in this process's group. Otherwise the program could not read the terminal,
 * and Ctrl-C would not reach a calling script. Ctrl-C reaches the program directly; other signals are forwarded to the
 * program and its descendants.
 *
 * **If this process dies** or is suspended, it cannot terminate anything. A guard therefore runs alongside it. The
 * guard is a small shell script in a separate session. It receives a deadline, and kills the program unless the
 * deadline is extended in time. The guard also terminates the program when this process exits.
 *
 * @module
 */
import { existsSync } from "node:fs";
import process from "node:process";
import { CommandFailed } from "../common/failure.ts";

/** Options for running a program. */
export interface RunOptions {
  /** Variables that are added to the program's environment. */
  readonly env: Readonly<Record<string, string>>;
  /** Whether the program may read standard input. */
  readonly stdinIsFree: boolean;
  /** The program gets SIGTERM when one of these abort signals fires. */
  readonly signals: readonly AbortSignal[];
  /** Limits how long the program may run; no limit by default. */
  readonly lease?: Lease;
  /**
   * Releases the resource after the program and its descendants have exited. The signals that are forwarded to the
   * program do not interrupt the release.
   */
  readonly release?: () => Promise<void>;
  /** Shows a message to the user. */
  readonly note: (text: string) => void;
}

/** A program's lease. The program gets SIGTERM when a fifth of the lease is left, and SIGKILL when a tenth is left. */
interface Lease {
  /** The lease duration in milliseconds. */
  readonly durationMs: number;
  /** Returns the milliseconds that are left until the lease expires, assuming that it is not renewed. */
  readonly remainingMs: () => number;
}

function killMsOf({ durationMs }: Lease): number {
  return durationMs / 10;
}

function isExpiring({ durationMs, remainingMs }: Lease): boolean {
  return remainingMs() <= durationMs / 5;
}

/** How a program exited. */
interface ProgramExit {
  /** The program's exit code, or 128 plus the number of the signal that terminated it. */
  readonly code: number;
  /** Whether the program was terminated because its lease was about to expire. */
  readonly isLeaseExpiring: boolean;
}

/** Runs a program until it and its descendants have exited, then releases the resource. */
export async function runGuarded(program: string, args: readonly string[], options: RunOptions): Promise<ProgramExit> {
  const hasGroup = !hasTerminal();
  const { lease = forever } = options;
  const guard = new Guard(hasGroup, lease);
  const child = guard.start(program, args, options);
  // Install listeners only after the spawn, so that the program inherits ignored signals, as nohup requires.
  const stopListening = forwardSignals((signal) => guard.send(signal), hasGroup);
  const watch = new LeaseWatch(lease, guard);
  const terminate = (): void => {
    guard.send("SIGTERM");
    watch.check();
  };
  for (const signal of options.signals) signal.addEventListener("abort", terminate, { once: true });
  try {
    guard.letRun();
    if (options.signals.some(({ aborted }) => aborted)) terminate();
    else watch.check();
    const { code, signal } = await child.status;
    if (guard.isProgramMissing()) throw missingError(program);
    const isLeaseExpiring = watch.hasSentSigterm || (code !== 0 && isExpiring(watch.lease));
    // Background processes ignore Ctrl-C, so send them SIGTERM if a signal has terminated the program.
    if (signal !== null) guard.send("SIGTERM");
    if (hasGroup) await untilGroupEnds(child.pid, () => options.note(`${program} ${leftBehind}`));
    return { code, isLeaseExpiring };
  } finally {
    for (const signal of options.signals) signal.removeEventListener("abort", terminate);
    watch[Symbol.dispose]();
    await guard.dismiss();
    await options.release?.();
    stopListening();
  }
}

const leftBehind =
  "has exited, but its background processes are still running: waiting for them. To detach a process, start it " +
  "with setsid";

/** Returns whether this process has a controlling terminal, even if standard input is redirected. */
function hasTerminal(): boolean {
  try {
    Deno.openSync("/dev/tty").close();
    return true;
  } catch (error) {
    return error instanceof Deno.errors.NotCapable;
  }
}

/**
 * The script that starts the program. It waits until a file named after its own process id exists, and then execs the
 * program given in its arguments. The program therefore never runs before the guard knows its process id and this
 * process is listening for signals. If this process dies first, the guard removes the directory, and the script exits.
 */
const startScript = `
command -v "$1" >/dev/null || { : >"$0/missing"; exit 127; }
until [ -e "$0/$$" ]; do [ -d "$0" ] || exit 1; sleep 0.01 2>/dev/null; done
exec "$@"
`;

/**
 * The guard's script. It reads one command per line. A command is a signal to send, the number of seconds until the
 * program is killed, or `dismissed`.
 *
 * The script takes three arguments: the directory that holds the program's process id, the word `group` if the program
 * leads a process group, and the initial deadline in seconds.
 *
 * The script uses only POSIX features, except for fractional `sleep` and `pgrep`, both of which macOS supports. On
 * Linux, it reads a process's children from `/proc`. The guard is not a child of this process, so it survives if the
 * process tree is killed.
 */
const guardScript = `
children() { cat "/proc/$1/task/"*/children 2>/dev/null || pgrep -P "$1"; }
tree() { echo "$1"; for child in $(children "$1"); do tree "$child"; done; }
send() {
  program=$(ls "$directory")
  if [ "$kind" = group ]; then kill -s "$1" -- "-$program"; return; fi
  all=$(tree "$program")
  if [ "$1" = KILL ]; then # Stop the tree first, so that no new child escapes.
    stopped=
    while [ "$all" != "$stopped" ]; do kill -s STOP $all; stopped=$all; all=$(tree "$program"); done
  fi
  kill -s "$1" $all
}
allow() {
  [ -n "$timer" ] && kill -s KILL "$timer"
  (sleep "$1" && send KILL) &
  timer=$!
}
end() { rm -rf "$directory"; kill -s KILL 0; } # The guard's own group.
guard() {
  trap '' HUP INT TERM # A signal to the whole service reaches the program directly.
  directory=$1 kind=$2 timer=
  [ "$3" = forever ] || allow "$3"
  while read -r order; do
    case $order in
    dismissed) end ;;
    [0-9]*) allow "$order" ;;
    *) send "$order" ;;
    esac
  done
  send TERM
  while [ -n "$timer" ] && kill -s 0 "$timer" && send 0; do sleep 1; done
  end
}
exec 3<&0
guard "$@" <&3 3<&- &
`;

/**
 * The resources of a running guard. They cannot always be created, because a container image may have no shell or no
 * writable directory.
 */
interface GuardParts {
  /** Contains a file named after the program's process id, and a file `missing` if the program does not exist. */
  readonly directory: string;
  readonly orders: WritableStreamDefaultWriter<Uint8Array>;
}

/** Starts a program, and sends signals to the program and its descendants, even after this process has died. */
class Guard {
  readonly #hasGroup: boolean;
  /**
   * The guard's resources, or null if no guard could be started. Without a guard, signals reach only the program or its
   * process group, and only while this process is alive.
   */
  readonly #parts: GuardParts | null;
  #child: Deno.ChildProcess | null = null;

  constructor(hasGroup: boolean, lease: Lease) {
    this.#hasGroup = hasGroup;
    this.#parts = startGuard(hasGroup, lease);
  }

  /** Starts the program's process. If there is a guard, the program does not run until {@link letRun} is called. */
  start(program: string, args: readonly string[], { env, stdinIsFree }: RunOptions): Deno.ChildProcess {
    const [command, ...words] = this.#parts === null
      ? [program, ...args]
      : ["sh", "-c", startScript, this.#parts.directory, program, ...args];
    const stdin = stdinIsFree ? "inherit" : "null";
    const options = { env, stdin, stdout: "inherit", stderr: "inherit", detached: this.#hasGroup } as const;
    try {
      return this.#child = new Deno.Command(command, { args: words, ...options }).spawn();
    } catch (error) {
      if (error instanceof Deno.errors.NotFound) throw missingError(program);
      throw new CommandFailed(`Cannot run ${JSON.stringify(program)}: ${error}`);
    }
  }

  /**
   * Passes the program's process id to the guard, and thereby lets the program run. The id is passed as the name of an
   * empty file, because that works even on a full disk.
   */
  letRun(): void {
    if (this.#parts !== null) Deno.writeTextFileSync(`${this.#parts.directory}/${this.#child?.pid}`, "");
  }

  /** Returns whether the program was not found. */
  isProgramMissing(): boolean {
    return this.#parts !== null && existsSync(`${this.#parts.directory}/missing`);
  }

  /** Sends a signal to the program and its descendants. */
  send(signal: Deno.Signal): void {
    this.#order(signal.slice("SIG".length)).catch(() => {
      const id = this.#child?.pid;
      try {
        if (id !== undefined) Deno.kill(this.#hasGroup ? -id : id, signal);
      } catch {
        // The program has already exited.
      }
    });
  }

  /** Sets the deadline at which the guard kills the program to `durationMs` from now. */
  allow(durationMs: number): void {
    this.#order(inSeconds(durationMs)).catch(() => {});
  }

  /** Stops the guard. The program must have exited. */
  async dismiss(): Promise<void> {
    await this.#order("dismissed").catch(() => {});
    await this.#parts?.orders.close().catch(() => {});
  }

  /** Sends a command to the guard. Rejects if there is no guard. */
  #order(line: string): Promise<void> {
    if (this.#parts === null) return Promise.reject(new Error("there is no guard"));
    return this.#parts.orders.write(new TextEncoder().encode(`${line}\n`));
  }
}

function startGuard(hasGroup: boolean, lease: Lease): GuardParts | null {
  const first = lease === forever ? "forever" : inSeconds(lease.remainingMs() - killMsOf(lease));
  let directory = "";
  try {
    directory = Deno.makeTempDirSync({ prefix: "balsa-program-" });
    const args = ["-c", guardScript, "balsa-guard", directory, hasGroup ? "group" : "tree", first];
    const options = { stdin: "piped", stdout: "null", stderr: "null", cwd: "/", detached: true } as const;
    return { directory, orders: new Deno.Command("sh", { args, ...options }).spawn().stdin.getWriter() };
  } catch {
    if (directory !== "") Deno.removeSync(directory);
    return null;
  }
}

function missingError(program: string): CommandFailed {
  return new CommandFailed(`Cannot run ${JSON.stringify(program)}: there is no such program`);
}

/** Formats a duration for `sleep`. */
function inSeconds(ms: number): string {
  return (Math.max(0, ms) / 1000).toFixed(3);
}

const forever: Lease = { durationMs: 0, remainingMs: () => Infinity };

/** Terminates a program before its lease expires. */
class LeaseWatch implements Disposable {
  readonly lease: Lease;
  /** Whether the program was asked to terminate. */
  hasSentSigterm = false;
  readonly #guard: Guard;
  /**
   * The remaining lease time, in milliseconds, at which the program is killed. This is also the interval between
   * checks.
   */
  readonly #killMs: number;
  readonly #timer: ReturnType<typeof setInterval> | undefined;
  /** The guard's current deadline, in monotonic milliseconds. */
  #allowedMs = 0;

  constructor(lease: Lease, guard: Guard) {
    this.lease = lease;
    this.#guard = guard;
    this.#killMs = killMsOf(lease);
    if (lease.durationMs > 0) this.#timer = setInterval(() => this.check(), this.#killMs);
  }

  /** Extends the guard's deadline or signals the program, depending on the remaining lease time. */
  check(): void {
    const leftMs = this.lease.remainingMs() - this.#killMs;
    if (leftMs <= 0) return this.#guard.send("SIGKILL");
    if (leftMs === Infinity) return;
    const untilMs = performance.now() + leftMs;
    if (untilMs > this.#allowedMs + this.#killMs) {
      this.#guard.allow(leftMs);
      this.#allowedMs = untilMs;
    }
    if (!isExpiring(this.lease) || this.hasSentSigterm) return;
    this.hasSentSigterm = true;
    this.#guard.send("SIGTERM");
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
  }
}

/**
 * Forwards signals to the program, except for the signals that the terminal already sends to the program directly.
 * Returns a function that stops forwarding.
 */
function forwardSignals(send: (signal: Deno.Signal) => void, hasGroup: boolean): () => void {
  const passed: readonly Deno.Signal[] = ["SIGTERM", "SIGHUP"];
  const typed: readonly Deno.Signal[] = ["SIGINT", "SIGQUIT"];
  const listeners = [...passed, ...typed].map((signal) => {
    const listener = (): void => {
      if (hasGroup || passed.includes(signal)) send(signal);
    };
    return [signal, listener] as const;
  });
  for (const [signal, listener] of listeners) Deno.addSignalListener(signal, listener);
  return () => {
    for (const [signal, listener] of listeners) Deno.removeSignalListener(signal, listener);
  };
}

/** Polling interval, in milliseconds, while waiting for a program's remaining processes. */
const pollMs = 50;
/** Delay, in milliseconds, before the user is notified that the command is waiting for those processes. */
const noticeDelayMs = 1_000;
/**
 * Timeout, in milliseconds, for zombie processes to be reaped. `kill -0` still finds a zombie until it is reaped. A
 * machine's init process reaps zombies within seconds, but a container's init process may never do so.
 */
const reapTimeoutMs = 3_000;

/** Resolves when the process group is empty. Calls `onWaiting` once if a process is still running after {@link noticeDelayMs}. */
async function untilGroupEnds(group: number, onWaiting: () => void): Promise<void> {
  for (let [ranMs, endedMs] = [0, 0]; endedMs < reapTimeoutMs;) {
    const left = stateOf(group);
    if (left === "gone") return;
    if (left === "ended") endedMs += pollMs;
    else if ((ranMs += pollMs) === noticeDelayMs) onWaiting();
    await new Promise((resolve) => setTimeout(resolve, pollMs));
  }
}

/** Returns whether a process group has a running process, only zombies (`ended`), or no process at all. */
function stateOf(group: number): "running" | "ended" | "gone" {
  try {
    process.kill(-group, 0);
  } catch (error) {
    return error instanceof Error && "code" in error && error.code === "EPERM" ? "running" : "gone";
  }
  try {
    return [...Deno.readDirSync("/proc")].some(({ name }) => runsIn(group, name)) ? "running" : "ended";
  } catch {
    return "running"; // No /proc, so this is not Linux. On other systems, init reaps zombies immediately.
  }
}

/**
 * Returns whether a process is running and belongs to `group`. The fields of `/proc/ID/stat` are: id, (name), state,
 * parent, group, …
 */
function runsIn(group: number, id: string): boolean {
  if (!/^\d+$/.test(id)) return false;
  try {
    const stat = Deno.readTextFileSync(`/proc/${id}/stat`);
    const [state = "", , of] = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    return Number(of) === group && !/[ZX]/.test(state);
  } catch {
    return false; // It has exited.
  }
}
