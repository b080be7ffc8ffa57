/**
 * Runs the servers of the other systems that Balsa is compared with (its "peers"), using their Debian packages.
 *
 * @module
 */

/**
 * The Debian packages that a peer needs. Each package name maps to a command or file that exists if the package is
 * installed.
 */
export type Packages = Readonly<Record<string, string>>;

/** Returns the packages that are not installed. */
export async function missingPackages(packages: Packages): Promise<string[]> {
  const names = Object.keys(packages);
  // Prints a line for each missing command or file.
  const script = 'for it; do command -v "$it" || test -e "$it" || echo "missing $it"; done';
  const { stdout } = await new Deno.Command("sh", { args: ["-c", script, "sh", ...Object.values(packages)] }).output();
  const lines = new TextDecoder().decode(stdout).split("\n");
  return names.filter((name) => lines.includes(`missing ${packages[name]}`));
}

/** The processes of one peer, and the directory that they share. */
export class PeerProcesses implements AsyncDisposable {
  /** A temporary directory that is removed on disposal. */
  readonly directory: string;
  readonly #running: Deno.ChildProcess[] = [];

  private constructor(directory: string) {
    this.directory = directory;
  }

  /** Creates the directory. */
  static async create(): Promise<PeerProcesses> {
    return new PeerProcesses(await Deno.makeTempDir({ prefix: "balsa-peer-" }));
  }

  /** Process ids. */
  get pids(): readonly number[] {
    return this.#running.map(({ pid }) => pid);
  }

  /** Starts a child process that dies with the current process, even if the current process is killed. */
  start(program: string, args: readonly string[], options: Deno.CommandOptions = {}): Deno.ChildProcess {
    // Only Linux can signal a process when its parent exits. It sends nothing if the parent has exited already.
    const unlessOrphaned = ["sh", "-c", `[ $PPID = ${Deno.pid} ] && exec "$@"`, "sh"];
    const [command = program, ...before] = Deno.build.os === "linux"
      ? ["setpriv", "--pdeathsig", "KILL", "--", ...unlessOrphaned, program]
      : [];
    const silent = { stdin: "null", stdout: "null", stderr: "null" } as const;
    const process = new Deno.Command(command, { ...silent, ...options, args: [...before, ...args] }).spawn();
    this.#running.push(process);
    return process;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const process of this.#running) {
      try {
        process.kill("SIGKILL");
      } catch (error) {
        if (!(error instanceof TypeError)) throw error; // The process has already exited.
      }
      await process.status;
    }
    await Deno.remove(this.directory, { recursive: true });
  }
}

/**
 * Runs a program to completion and returns its stdout. If the program fails, throws an error that contains its stderr.
 */
export async function outputOf(
  program: string,
  args: readonly string[],
  options: Deno.CommandOptions = {},
): Promise<string> {
  const { success, stdout, stderr } = await new Deno.Command(program, { ...options, args: [...args] }).output();
  const text = new TextDecoder();
  if (success) return text.decode(stdout);
  throw new Error(`Cannot run ${program} ${args.join(" ")}: ${text.decode(stderr).trim()}`);
}
