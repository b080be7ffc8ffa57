/**
 * Runs a user's program while a resource, such as a lock or an open port, is held for it. When the program is
 * terminated, its descendants are terminated too. Otherwise, a descendant could still be running when the next holder
 * of the resource starts.
 *
 * **Without a terminal** (systemd, cron, a script), the program leads its own process group, and this process forwards
 * signals to that group. The program counts as running until the whole group has exited, including any background
 * processes that it started.
 *
 * **With a terminal**, the program stays in this process's group. In a group of its own, the program could not read the
 * terminal unless that group became the foreground group. But then Ctrl-C would not reach a script that has called
 * `balsa`. In the shared group, Ctrl-C reaches the program directly. This process forwards SIGTERM and SIGHUP to the
 * program and its descendants.
 *
 * **On Windows**, there are no process groups and no signals to forward, so the program's process tree is terminated.
 *
 * **If this process dies** or is suspended, it cannot terminate anything. A separate watchdog process, the guard
 * (`guard.ts`), then terminates the program. If no guard can be started, the user is warned.
 *
 * @module
 */
import process from "node:process";
import { Guard, missingError, type StartOptions } from "./guard.ts";
import { listen } from "./signals.ts";

/** Options for running a program. */
export interface RunOptions extends StartOptions {
  /** The program gets SIGTERM when one of these abort signals fires. */
  readonly signals: readonly AbortSignal[];
  /** Limits how long the program may run; no limit by default. */
  readonly lease?: Lease;
  /**
   * Releases the resource after the program and its descendants have exited. This process keeps catching termination
   * signals during the release, so they do not interrupt it.
   */
  readonly release?: () => Promise<void>;
  /** Shows a message to the user. */
  readonly note: (text: string) => void;
}

/**
 * The lease on the resource that is held for the program. The program gets SIGTERM when a fifth of the lease is left,
 * and SIGKILL when a tenth is left.
 */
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
  const hasGroup = Deno.build.os !== "windows" && !hasTerminal();
  const { lease = forever } = options;
  const guard = new Guard({
    hasGroup,
    allowedMs: lease.remainingMs() - killMsOf(lease),
    onUnguarded: (reason) => options.note(unguardedWarning(program, reason, lease)),
  });
  const child = guard.start(program, args, options);
  using _forwarding = forwardSignals((signal) => guard.send(signal), hasGroup);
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
    // If a signal has terminated the program, send SIGTERM to its background processes. A shell starts background
    // processes with SIGINT ignored, so they would survive Ctrl-C.
    if (signal !== null) guard.send("SIGTERM");
    if (hasGroup) await untilGroupEnds(child.pid, () => options.note(`${program} ${leftBehind}`));
    return { code, isLeaseExpiring };
  } finally {
    for (const signal of options.signals) signal.removeEventListener("abort", terminate);
    watch[Symbol.dispose]();
    await guard.dismiss();
    await options.release?.();
  }
}

function unguardedWarning(program: string, reason: string, lease: Lease): string {
  const risk = lease === forever ? "" : " without the lock; have the protected resource check BALSA_LOCK_TOKEN";
  return `balsa: Cannot guard ${program}: ${reason}. If balsa is killed or suspended, ${program} keeps running${risk}`;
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

const forever: Lease = { durationMs: 0, remainingMs: () => Infinity };

/** Terminates a program before its lease expires. */
class LeaseWatch implements Disposable {
  readonly lease: Lease;
  /** Whether the program was asked to terminate. */
  hasSentSigterm = false;
  readonly #guard: Guard;
  /**
   * The program is killed when only this many milliseconds of the lease are left. This is also the interval between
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
 * Forwards termination signals to the program. If the program shares this process's group, SIGINT and SIGQUIT are not
 * forwarded, because the terminal sends them to the program directly.
 */
function forwardSignals(send: (signal: Deno.Signal) => void, hasGroup: boolean): Disposable {
  return listen(["SIGTERM", "SIGHUP", "SIGINT", "SIGQUIT"], (signal) => {
    if (hasGroup || signal === "SIGTERM" || signal === "SIGHUP") send(signal);
  });
}

/** Polling interval, in milliseconds, while waiting for a program's remaining processes. */
const pollMs = 50;
/** After waiting this many milliseconds for a program's remaining processes, `balsa` notifies the user. */
const noticeDelayMs = 1_000;
/**
 * Maximum time, in milliseconds, to wait for a process group that contains only zombies. `kill -0` still finds such a
 * group until the zombies are reaped. A machine's init process reaps zombies within seconds, but a container's init
 * process may never do so.
 */
const reapTimeoutMs = 3_000;

/**
 * Resolves when the process group is empty, or has had only zombies for {@link reapTimeoutMs}. Calls `onWaiting` once
 * if a process is still running after {@link noticeDelayMs}.
 */
async function untilGroupEnds(group: number, onWaiting: () => void): Promise<void> {
  for (let [ranMs, endedMs] = [0, 0]; endedMs < reapTimeoutMs;) {
    const left = stateOf(group);
    if (left === "gone") return;
    if (left === "ended") endedMs += pollMs;
    else {
      ranMs += pollMs;
      if (ranMs === noticeDelayMs) onWaiting();
    }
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
