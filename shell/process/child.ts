/**
 * The processes that the shell starts: nodes, coordinators and workers. None outlives the shell: each ends when its standard input
 * closes, which the shell holds open.
 *
 * @module
 */
import { eachLine } from "../../raft/internal.ts";
import { CommandFailed } from "../common/failure.ts";

/** Milliseconds that a process has to stop before it is killed. Acknowledged writes are on disk either way. */
const stopTimeoutMs = 5000;

/** How many of the last lines on standard error are kept, to explain why a process has ended. */
const keptLines = 12;

/** What a {@link Child} is started with. */
interface ChildOptions<Settings> {
  /** What it is told, as its parent knows it. */
  readonly settings: Settings;
  /** The arguments of `deno`. */
  readonly args: readonly string[];
  /** Path of its log, which all that it writes is appended to. */
  readonly logFile: string;
  /** Called with each line of its standard output. */
  readonly onOutput?: (line: string) => void;
  /** Called if it ends after it has listened, and was not told to. */
  readonly onLost?: (child: Child<Settings>) => void;
}

/** A running process. */
export class Child<Settings> {
  /** See {@link ChildOptions}. */
  readonly settings: Settings;
  /** Path of its log. */
  readonly logFile: string;
  /** Resolves when it listens; rejects with its last words if it ends before. */
  readonly listening: Promise<void>;
  /** Resolves to its exit code when it has ended and its log is written. */
  readonly ended: Promise<number>;
  readonly #process: Deno.ChildProcess;
  readonly #input: WritableStreamDefaultWriter<Uint8Array>;
  readonly #lastLines: string[] = [];
  #isStopping = false;

  /** Starts it. */
  constructor({ settings, args, logFile, onOutput = () => {}, onLost = () => {} }: ChildOptions<Settings>) {
    this.settings = settings;
    this.logFile = logFile;
    const log = openLog(logFile);
    this.#process = new Deno.Command(Deno.execPath(), {
      args: [...args],
      stdin: "piped",
      stdout: "piped",
      stderr: "piped",
      env: { NO_COLOR: "1" },
    }).spawn();
    this.#input = this.#process.stdin.getWriter();
    let isListening = false;
    const listening = Promise.withResolvers<void>();
    this.listening = listening.promise;
    this.listening.catch(() => {});
    const logged = Promise.all([
      keep(this.#process.stdout, log, (line) => {
        if (saysItListens(line)) {
          isListening = true;
          listening.resolve();
        }
        onOutput(line);
      }),
      keep(this.#process.stderr, log, (line) => {
        this.#lastLines.push(line);
        if (this.#lastLines.length > keptLines) this.#lastLines.shift();
      }),
    ]).finally(() => log.close());
    this.ended = this.#process.status.then(async ({ code }) => {
      await logged;
      listening.reject(new CommandFailed(this.lastLines || `The process has ended with code ${code}; see ${logFile}`));
      await this.#input.close().catch(() => {});
      if (isListening && !this.#isStopping) onLost(this);
      return code;
    });
  }

  /** The process id. */
  get pid(): number {
    return this.#process.pid;
  }

  /** Its last lines on standard error. */
  get lastLines(): string {
    return this.#lastLines.join("\n");
  }

  /** Stops it, and kills it if it does not stop in time. Does nothing if it has ended. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    this.#kill("SIGTERM");
    const timer = setTimeout(() => this.#kill("SIGKILL"), stopTimeoutMs);
    await this.ended;
    clearTimeout(timer);
  }

  /** Ends it at once. Its unfinished work must not matter. */
  async end(): Promise<void> {
    this.#isStopping = true;
    this.#kill("SIGKILL");
    await this.ended;
  }

  #kill(signal: Deno.Signal): void {
    try {
      this.#process.kill(signal);
    } catch (error) {
      if (!(error instanceof TypeError)) throw error; // TypeError: "Child process has already terminated".
    }
  }
}

/** Returns whether a line of a server's log says that it listens. */
function saysItListens(line: string): boolean {
  return /^\S+ info \S+ listening: /.test(line);
}

async function keep(
  stream: ReadableStream<Uint8Array>,
  log: LogFile,
  onLine: (line: string) => void,
): Promise<void> {
  // A log may have any bytes.
  for await (const line of eachLine(stream, { onInvalid: () => {} })) {
    log.write(line);
    onLine(line);
  }
}

/** A log that loses lines while its disk is full, and says so when there is room again. The process that it is of goes on. */
class LogFile {
  readonly #file: Deno.FsFile;
  readonly #encoder = new TextEncoder();
  /** Lines lost since the last one that was written. */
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
    const reason = error instanceof Error ? error.message : String(error);
    throw new CommandFailed(`Cannot write the log ${path}: ${reason}; choose a directory that can be written to`);
  }
}
