/**
 * The guard is a watchdog for a user's program that runs under `runGuarded`. It is a small shell script that runs in
 * its own Unix session. The guard kills the program at a deadline, unless this process (`balsa`) extends the deadline
 * in time. The guard also terminates the program when `balsa` exits.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { CommandFailed } from "../common/failure.ts";
import { throughShell } from "./environment.ts";
import { ignoredSignals } from "./signals.ts";

/**
 * The script that starts the program. The program must not run until the guard can find it and `balsa` is
 * listening for signals. So the script first waits for a file in the guard's temporary directory. {@link Guard.letRun}
 * creates that file, and names it after the script's process id. Then the script execs the program, which keeps the
 * same process id. If `balsa` dies before it has created the file, the guard removes the directory, and the script
 * exits.
 *
 * `$0` is the guard's directory, `$1` is the program's name, and the remaining arguments are the command line to exec.
 */
const startScript = `
command -v "$1" >/dev/null || { : >"$0/missing"; exit 127; }
until [ -e "$0/$$" ]; do [ -d "$0" ] || exit 1; sleep 0.01 2>/dev/null; done
shift
exec "$@"
`;

/**
 * The guard's script. It reads one command per line from standard input. If the line is a signal name, the guard sends
 * that signal to the program. If it is a number, the guard sets the deadline to that many seconds from now. If it is
 * `dismissed`, the guard exits.
 *
 * The script takes three arguments. `$1` is the directory that holds the program's process id. `$2` is `group` if the
 * program leads a process group, and `tree` otherwise. `$3` is the initial deadline in seconds, or `forever`.
 *
 * The script uses only POSIX features, except for fractional `sleep` and `pgrep`, both of which macOS supports. On
 * Linux, it reads a process's children from `/proc`. The script runs its `guard` function as a background process, and
 * then exits. The background process is thus no longer a descendant of `balsa`, and survives if the process tree of
 * `balsa` is killed.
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

/** Checks for the tools that the scripts above need, and prints the name of the first missing tool. */
const checkScript = `for tool in cat ls rm sleep; do command -v $tool >/dev/null || { echo $tool; break; }; done`;

/**
 * Where the guard's directory is created, in order of preference. `/dev/shm` is writable even if the root file system
 * is read-only.
 */
const directoryPlaces: readonly Deno.MakeTempOptions[] = [{}, { dir: "/var/tmp" }, { dir: "/dev/shm" }];

/** The resources of a running guard. */
interface GuardParts {
  /**
   * The guard's temporary directory. It contains a file named after the program's process id. If the program does not
   * exist, it also contains a file named `missing`.
   */
  readonly directory: string;
  readonly orders: WritableStreamDefaultWriter<Uint8Array>;
}

/** Options of a {@link Guard}. */
interface GuardOptions {
  /** Whether the program leads its own process group. */
  readonly hasGroup: boolean;
  /** The initial deadline, in milliseconds from now; Infinity for none. */
  readonly allowedMs: number;
  /** Called at most once, if no guard can be started or the guard is found dead. */
  readonly onUnguarded: (reason: string) => void;
}

/** Options of {@link Guard.start}. */
export interface StartOptions {
  /** Variables that are added to the program's environment. */
  readonly env: Readonly<Record<string, string>>;
  /** Whether the program may read standard input. */
  readonly stdinIsFree: boolean;
}

/** Starts a program, and sends signals to the program and its descendants, even after this process has died. */
export class Guard {
  readonly #options: GuardOptions;
  /**
   * The guard's resources, or null if no guard could be started. Without a guard, signals reach only the program or its
   * process group, and only while this process is alive.
   */
  readonly #parts: GuardParts | null = null;
  #isGuarding = true;
  #child: Deno.ChildProcess | null = null;

  constructor(options: GuardOptions) {
    this.#options = options;
    const started = startGuard(options);
    if (typeof started === "string") this.#reportUnguarded(started);
    else this.#parts = started;
  }

  /** Starts the program's process. If there is a guard, the program does not run until {@link letRun} is called. */
  start(program: string, args: readonly string[], { env, stdinIsFree }: StartOptions): Deno.ChildProcess {
    try {
      const { words: [command = "", ...words], env: carried } = this.#invocation(program, args);
      this.#child = new Deno.Command(command, {
        args: words,
        env: { ...carried, ...env },
        stdin: stdinIsFree ? "inherit" : "null",
        stdout: "inherit",
        stderr: "inherit",
        detached: this.#options.hasGroup,
      }).spawn();
      return this.#child;
    } catch (error) {
      void this.dismiss();
      if (error instanceof Deno.errors.NotFound) throw missingError(program);
      throw new CommandFailed(`Cannot run ${JSON.stringify(program)}: ${error}`);
    }
  }

  #invocation(program: string, args: readonly string[]): ReturnType<typeof throughShell> {
    if (this.#parts === null) return { words: [program, ...args], env: {} };
    // `balsa` may have been started with a signal ignored, such as SIGHUP under nohup. The program must ignore that
    // signal too. A child process normally inherits this setting, but not after `balsa` has added a listener for the
    // signal. So `trap` ignores the signal explicitly.
    const traps = ignoredSignals().map((signal) => `trap '' ${signal.slice("SIG".length)};`).join("");
    const { words, env } = throughShell([program, ...args]);
    return { words: ["sh", "-c", traps + startScript, this.#parts.directory, program, ...words], env };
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
    void this.#order(signal.slice("SIG".length)).then((isSent) => isSent || this.#sendDirectly(signal));
  }

  #sendDirectly(signal: Deno.Signal): void {
    const child = this.#child;
    if (child === null) return;
    try {
      if (Deno.build.os === "windows") terminateOnWindows(child);
      else if (this.#options.hasGroup) Deno.kill(-child.pid, signal);
      else child.kill(signal);
    } catch {
      // The program has already exited.
    }
  }

  /** Sets the guard's deadline to `durationMs` from now. At the deadline, the guard kills the program. */
  allow(durationMs: number): void {
    void this.#order(inSeconds(durationMs));
  }

  /** Stops the guard. The program must have exited. */
  async dismiss(): Promise<void> {
    this.#isGuarding = false;
    if (this.#parts === null) return;
    const isAlive = await this.#order("dismissed");
    await this.#parts.orders.close().catch(() => {});
    if (!isAlive) await Deno.remove(this.#parts.directory, { recursive: true }).catch(() => {});
  }

  /** Sends a command to the guard. Returns false if there is no guard. */
  async #order(line: string): Promise<boolean> {
    if (this.#parts === null) return false;
    try {
      await this.#parts.orders.write(new TextEncoder().encode(`${line}\n`));
      return true;
    } catch {
      this.#reportUnguarded("the guard process was killed");
      return false;
    }
  }

  #reportUnguarded(reason: string): void {
    if (this.#isGuarding) this.#options.onUnguarded(reason);
    this.#isGuarding = false;
  }
}

/** Starts the guard's process, or returns the reason why that is impossible. */
function startGuard({ hasGroup, allowedMs }: GuardOptions): GuardParts | string {
  if (Deno.build.os === "windows") return "there is no guard on Windows";
  let directory: string | null = null;
  try {
    const check = new Deno.Command("sh", { args: ["-c", checkScript] }).outputSync();
    const missing = new TextDecoder().decode(check.stdout).trim();
    if (missing !== "") return `${missing} is not on the PATH`;
    directory = makeDirectory();
    if (directory === null) return "no temporary directory is writable (set TMPDIR)";
    const first = allowedMs === Infinity ? "forever" : inSeconds(allowedMs);
    const args = ["-c", guardScript, "balsa-guard", directory, hasGroup ? "group" : "tree", first];
    const options = { stdin: "piped", stdout: "null", stderr: "null", cwd: "/", detached: true } as const;
    return { directory, orders: new Deno.Command("sh", { args, ...options }).spawn().stdin.getWriter() };
  } catch (error) {
    if (directory !== null) Deno.removeSync(directory);
    return error instanceof Deno.errors.NotFound ? "sh is not on the PATH" : `sh does not start (${error})`;
  }
}

/** Creates the guard's directory and returns its absolute path, or null if no place is writable. */
function makeDirectory(): string | null {
  for (const place of directoryPlaces) {
    try {
      return resolve(Deno.makeTempDirSync({ ...place, prefix: "balsa-program-" }));
    } catch {
      // Try the next place.
    }
  }
  return null;
}

/** Terminates a process and, if `taskkill` is available, its descendants. Windows has no graceful way to do so. */
function terminateOnWindows(child: Deno.ChildProcess): void {
  try {
    new Deno.Command("taskkill", { args: ["/PID", `${child.pid}`, "/T", "/F"] }).outputSync();
  } catch {
    // The program itself is still terminated.
  }
  child.kill("SIGKILL");
}

/** Returns the error for a program that does not exist. */
export function missingError(program: string): CommandFailed {
  return new CommandFailed(`Cannot run ${JSON.stringify(program)}: there is no such program`);
}

/** Formats a duration for `sleep`. */
function inSeconds(ms: number): string {
  return (Math.max(0, ms) / 1000).toFixed(3);
}
