/**
 * The processes that the shell starts: nodes, coordinators and workers. No child outlives the shell, because each child
 * exits when its standard input closes. That input is a pipe from the shell, which closes when the shell exits.
 *
 * @module
 */
import { eachLine, messageOf } from "../../raft/internal.ts";
import { CommandFailed } from "../common/failure.ts";
import { type PipedProcess, spawnDeno, type Variables } from "./piped_process.ts";

/**
 * Grace period between SIGTERM and SIGKILL, in milliseconds. Killing is safe, because acknowledged writes are already
 * on disk.
 */
const stopTimeoutMs = 5000;

/** Number of lines to keep from the end of a process's standard error. They explain why the process exited. */
const keptLines = 12;

/** Options of a {@link Child}. */
interface ChildOptions<Settings> {
  /** The process's settings, kept here for the parent's use. The process itself gets them through `args`. */
  readonly settings: Settings;
  /** The arguments of `deno`. */
  readonly args: readonly string[];
  /** The variables to add to the environment. */
  readonly env?: Variables;
  /** Path of the log file to which all output of the process is appended. */
  readonly logFile: string;
  /** Called with each line that the process writes to standard output. */
  readonly onOutput?: (line: string) => void;
  /** Called if the process exits unexpectedly after it has started listening. */
  readonly onLost?: (child: Child<Settings>) => void;
}

/** A running process. */
export class Child<Settings> {
  /** See {@link ChildOptions}. */
  readonly settings: Settings;
  /** Path of the process's log file. */
  readonly logFile: string;
  /** Resolves when the process is listening. If the process exits first, this rejects with its last error output. */
  readonly listening: Promise<void>;
  /** Resolves to the exit code once the process has exited and its log is written. */
  readonly ended: Promise<number>;
  readonly #process: PipedProcess;
  readonly #lastLines: string[] = [];
  #isStopping = false;
  #isRunning = true;

  /** Spawns the process. */
  constructor({ settings, args, env, logFile, onOutput = () => {}, onLost = () => {} }: ChildOptions<Settings>) {
    this.settings = settings;
    this.logFile = logFile;
    const log = openLog(logFile);
    this.#process = spawnDeno(args, env);
    let isListening = false;
    const listening = Promise.withResolvers<void>();
    this.listening = listening.promise;
    this.listening.catch(() => {});
    const logged = Promise.all([
      copyToLog(this.#process.stdout, log, (line) => {
        if (isListeningEvent(line)) {
          isListening = true;
          listening.resolve();
        }
        onOutput(line);
      }),
      copyToLog(this.#process.stderr, log, (line) => {
        this.#lastLines.push(line);
        if (this.#lastLines.length > keptLines) this.#lastLines.shift();
      }),
    ]).finally(() => log.close());
    this.ended = this.#process.exited.then(async (code) => {
      this.#isRunning = false;
      await logged;
      listening.reject(new CommandFailed(this.lastLines || `The process exited with code ${code}; see ${logFile}`));
      await this.#process.closeInput();
      if (isListening && !this.#isStopping) onLost(this);
      return code;
    });
  }

  /** The process id. */
  get pid(): number {
    return this.#process.pid;
  }

  /** Whether the process has not exited yet. */
  get isRunning(): boolean {
    return this.#isRunning;
  }

  /** The last lines that the process wrote to standard error. */
  get lastLines(): string {
    return this.#lastLines.join("\n");
  }

  /** Sends SIGTERM, then SIGKILL after a grace period. Does nothing if the process has exited. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    this.#process.kill("SIGTERM");
    const timer = setTimeout(() => this.#process.kill("SIGKILL"), stopTimeoutMs);
    await this.ended;
    clearTimeout(timer);
  }

  /** Kills the process immediately. Use this only if its unfinished work does not matter. */
  async kill(): Promise<void> {
    this.#isStopping = true;
    this.#process.kill("SIGKILL");
    await this.ended;
  }
}

/** Returns whether a line of a server's log is the `listening` event. */
function isListeningEvent(line: string): boolean {
  return /^\S+ info \S+ listening: /.test(line);
}

async function copyToLog(
  stream: AsyncIterable<Uint8Array>,
  log: LogFile,
  onLine: (line: string) => void,
): Promise<void> {
  // The output may not be valid UTF-8.
  for await (const line of eachLine(stream, { replacesInvalid: true })) {
    log.write(line);
    onLine(line);
  }
}

/**
 * A log file that drops lines while the disk is full, so that the child can keep running. Once writes succeed again, it
 * records how many lines are missing.
 */
class LogFile {
  readonly #file: Deno.FsFile;
  readonly #encoder = new TextEncoder();
  /** Number of lines that were dropped since the last successful write. */
  #lost = 0;
  /** Whether the file ends in the middle of a line. */
  #isTorn = false;

  constructor(file: Deno.FsFile) {
    this.#file = file;
  }

  write(line: string): void {
    const gap = this.#lost === 0 ? "" : `(${this.#lost} lines are missing here: they could not be written)\n`;
    let rest = this.#encoder.encode(`${this.#isTorn ? "\n" : ""}${gap}${line}\n`);
    try {
      while (rest.length > 0) {
        rest = rest.subarray(this.#file.writeSync(rest));
        this.#isTorn = rest.length > 0;
      }
      this.#lost = 0;
    } catch {
      this.#lost++;
    }
  }

  close(): void {
    this.#file.close();
  }
}

function openLog(path: string): LogFile {
  try {
    return new LogFile(Deno.openSync(path, { create: true, append: true, mode: 0o600 }));
  } catch (error) {
    throw new CommandFailed(
      `Cannot write the log ${path}: ${messageOf(error)}; choose a directory that can be written to`,
    );
  }
}
