/**
 * Runs a program of the user for as long as something is held for it: a lock, or an open port. All that the program starts ends
 * with it, so that no other holder begins while a part of it still runs.
 *
 * **Without a terminal** (systemd, cron, a script) the program leads a process group of its own, which gets every signal that this
 * process gets. What the program leaves in the background belongs to it: the group counts as running until all of it has ended.
 *
 * **With a terminal** the program stays in this process's group. Only so can it read the terminal, and does Ctrl-C also reach the script
 * that both belong to. Ctrl-C reaches the program by itself; other signals are passed on to it and its descendants.
 *
 * **If this process dies** or is stopped, it can end nothing. So a guard runs beside it, a small shell script in a session of its own.
 * It is told until when the program may run, kills it at that time unless it is told a later one, and ends it when this process ends.
 *
 * @module
 */
import { existsSync } from "node:fs";
import process from "node:process";
import { CommandFailed } from "../common/failure.ts";

/** How a program is run. */
export interface RunOptions {
  /** Variables that are added to its environment. */
  readonly env: Readonly<Record<string, string>>;
  /** Whether it may read the standard input. */
  readonly stdinIsFree: boolean;
  /** Ends it when one of them is aborted, with SIGTERM. */
  readonly signals: readonly AbortSignal[];
  /** How long it may run, if not for ever. */
  readonly lease?: Lease;
  /** Gives back what is held for it, once all of it has ended. Signals that it would get do not interrupt this. */
  readonly release?: () => Promise<void>;
  /** Tells the user something. */
  readonly note: (text: string) => void;
}

/** What a program may run under: it gets SIGTERM when a fifth of the lease is left, and SIGKILL when a tenth is. */
interface Lease {
  /** Its length, in milliseconds. */
  readonly durationMs: number;
  /** Returns how many milliseconds are left unless it is renewed. */
  readonly remainingMs: () => number;
}

function killMsOf({ durationMs }: Lease): number {
  return durationMs / 10;
}

function isEnding({ durationMs, remainingMs }: Lease): boolean {
  return remainingMs() <= durationMs / 5;
}

/** How a program has ended. */
interface Ended {
  /** Its exit code; 128 and the number of the signal that ended it. */
  readonly code: number;
  /** Whether it was ended because its lease would have expired. */
  readonly isCutShort: boolean;
}

/** Runs a program with its arguments until all of it has ended, and releases what is held for it. */
export async function runProgram(program: string, args: readonly string[], options: RunOptions): Promise<Ended> {
  const hasGroup = !hasTerminal();
  const { lease = forever } = options;
  const guard = new Guard(hasGroup, lease);
  const child = guard.start(program, args, options);
  // Not earlier: the program inherits which signals are ignored, as nohup wants.
  const stopListening = passSignals((signal) => guard.send(signal), hasGroup);
  const watch = new LeaseWatch(lease, guard);
  const end = (): void => {
    guard.send("SIGTERM");
    watch.look();
  };
  for (const signal of options.signals) signal.addEventListener("abort", end, { once: true });
  try {
    guard.letRun();
    if (options.signals.some(({ aborted }) => aborted)) end();
    else watch.look();
    const { code, signal } = await child.status;
    if (guard.hasMissed()) throw missingError(program);
    const isCutShort = watch.hasAsked || (code !== 0 && isEnding(watch.lease));
    // What runs in the background ignores Ctrl-C.
    if (signal !== null) guard.send("SIGTERM");
    if (hasGroup) await untilGroupEnds(child.pid, () => options.note(`${program} ${leftBehind}`));
    return { code, isCutShort };
  } finally {
    for (const signal of options.signals) signal.removeEventListener("abort", end);
    watch[Symbol.dispose]();
    await guard.dismiss();
    await options.release?.();
    stopListening();
  }
}

const leftBehind =
  "has ended, but not what it left in the background: waiting for that, too. To let a program stay, start it " +
  "with setsid";

/** Returns whether this process has a terminal, which its standard input need not be. */
function hasTerminal(): boolean {
  try {
    Deno.openSync("/dev/tty").close();
    return true;
  } catch (error) {
    return error instanceof Deno.errors.NotCapable;
  }
}

/**
 * Becomes the program, which is in the arguments, once a file has its process id as its name. So the program never runs before the
 * guard knows it, nor before this process listens for signals. If this process dies first, the guard removes the directory.
 */
const startScript = `
command -v "$1" >/dev/null || { : >"$0/missing"; exit 127; }
until [ -e "$0/$$" ]; do [ -d "$0" ] || exit 1; sleep 0.01 2>/dev/null; done
exec "$@"
`;

/**
 * Reads what to do, line by line: a signal to send, the seconds after which to kill the program, or `dismissed`. Its arguments are the
 * directory with the program's process id, `group` if the program leads one, and the first such seconds. Uses only what POSIX has, but for
 * fractions of a second and `pgrep`, which macOS has; on Linux, the kernel lists the children of a process. The guard is no child of this
 * process, so that what ends a process with its children leaves it alone.
 */
const guardScript = `
children() { cat "/proc/$1/task/"*/children 2>/dev/null || pgrep -P "$1"; }
tree() { echo "$1"; for child in $(children "$1"); do tree "$child"; done; }
send() {
  program=$(ls "$directory")
  if [ "$kind" = group ]; then kill -s "$1" -- "-$program"; return; fi
  all=$(tree "$program")
  if [ "$1" = KILL ]; then # What is stopped starts nothing that would be missed.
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
  trap '' HUP INT TERM # Who ends all processes of a service ends the program, too.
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

/** What a guard needs: an image of a container may have no shell, and no place for a file. */
interface GuardParts {
  /** Has a file whose name is the program's process id, and `missing` if there is no such program. */
  readonly directory: string;
  readonly orders: WritableStreamDefaultWriter<Uint8Array>;
}

/** Starts a program, and sends signals to it and all that it has started, also when this process has died. */
class Guard {
  readonly #hasGroup: boolean;
  /** Null where there can be none: then signals reach the program's group, or else the program only, and not after this process. */
  readonly #parts: GuardParts | null;
  #child: Deno.ChildProcess | null = null;

  constructor(hasGroup: boolean, lease: Lease) {
    this.#hasGroup = hasGroup;
    this.#parts = startGuard(hasGroup, lease);
  }

  /** Starts the program's process. Under a guard, it waits for {@link letRun}. */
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

  /** Tells the guard the program's process id, by an empty file, which a full disk allows. The program runs from then on. */
  letRun(): void {
    if (this.#parts !== null) Deno.writeTextFileSync(`${this.#parts.directory}/${this.#child?.pid}`, "");
  }

  /** Returns whether there was no such program. */
  hasMissed(): boolean {
    return this.#parts !== null && existsSync(`${this.#parts.directory}/missing`);
  }

  /** Sends a signal to all of the program. */
  send(signal: Deno.Signal): void {
    this.#order(signal.slice("SIG".length)).catch(() => {
      const id = this.#child?.pid;
      try {
        if (id !== undefined) Deno.kill(this.#hasGroup ? -id : id, signal);
      } catch {
        // It has already ended.
      }
    });
  }

  /** Lets the program run for this time, and not longer unless this is called again. */
  allow(durationMs: number): void {
    this.#order(inSeconds(durationMs)).catch(() => {});
  }

  /** Ends the guard. The program must have ended. */
  async dismiss(): Promise<void> {
    await this.#order("dismissed").catch(() => {});
    await this.#parts?.orders.close().catch(() => {});
  }

  /** Rejects without a guard. */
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

/** Returns a time as `sleep` takes it. */
function inSeconds(ms: number): string {
  return (Math.max(0, ms) / 1000).toFixed(3);
}

const forever: Lease = { durationMs: 0, remainingMs: () => Infinity };

/** Ends a program before its lease does. */
class LeaseWatch implements Disposable {
  readonly lease: Lease;
  /** Whether the program was asked to end. */
  hasAsked = false;
  readonly #guard: Guard;
  /** Milliseconds that are left when the program is killed, and between two looks. */
  readonly #killMs: number;
  readonly #timer: ReturnType<typeof setInterval> | undefined;
  /** Until when the guard lets the program run, in monotonic milliseconds. */
  #allowedMs = 0;

  constructor(lease: Lease, guard: Guard) {
    this.lease = lease;
    this.#guard = guard;
    this.#killMs = killMsOf(lease);
    if (lease.durationMs > 0) this.#timer = setInterval(() => this.look(), this.#killMs);
  }

  /** Does what is due. */
  look(): void {
    const leftMs = this.lease.remainingMs() - this.#killMs;
    if (leftMs <= 0) return this.#guard.send("SIGKILL");
    if (leftMs === Infinity) return;
    const untilMs = performance.now() + leftMs;
    if (untilMs > this.#allowedMs + this.#killMs) {
      this.#guard.allow(leftMs);
      this.#allowedMs = untilMs;
    }
    if (!isEnding(this.lease) || this.hasAsked) return;
    this.hasAsked = true;
    this.#guard.send("SIGTERM");
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
  }
}

/** Passes signals on to the program. Ignores those that the terminal sends to the program as well. */
function passSignals(send: (signal: Deno.Signal) => void, hasGroup: boolean): () => void {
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

/** Milliseconds between two looks at what a program has left behind. */
const pollMs = 50;
/** Milliseconds after which the user is told what is waited for. */
const patienceMs = 1_000;
/**
 * Milliseconds to wait for processes that have ended, and whose exit code was not asked for. Until then others see them, with
 * `kill -0`. The first process of a machine asks within seconds, that of a container perhaps never.
 */
const collectedMs = 3_000;

/** Resolves when no process of a group is left. Calls `onWaiting` if one runs on. */
async function untilGroupEnds(group: number, onWaiting: () => void): Promise<void> {
  for (let [ranMs, endedMs] = [0, 0]; endedMs < collectedMs;) {
    const left = stateOf(group);
    if (left === "gone") return;
    if (left === "ended") endedMs += pollMs;
    else if ((ranMs += pollMs) === patienceMs) onWaiting();
    await new Promise((resolve) => setTimeout(resolve, pollMs));
  }
}

/** Returns whether a process of a group runs, or has ended without having been asked for its exit code, or whether there is none. */
function stateOf(group: number): "running" | "ended" | "gone" {
  try {
    process.kill(-group, 0);
  } catch (error) {
    return error instanceof Error && "code" in error && error.code === "EPERM" ? "running" : "gone";
  }
  try {
    return [...Deno.readDirSync("/proc")].some(({ name }) => runsIn(group, name)) ? "running" : "ended";
  } catch {
    return "running"; // Not Linux, whose first process asks at once.
  }
}

/** Returns whether a process runs and belongs to a group. `/proc/ID/stat` is: id, (name), state, parent, group, … */
function runsIn(group: number, id: string): boolean {
  if (!/^\d+$/.test(id)) return false;
  try {
    const stat = Deno.readTextFileSync(`/proc/${id}/stat`);
    const [state = "", , of] = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    return Number(of) === group && !/[ZX]/.test(state);
  } catch {
    return false; // It has ended.
  }
}
