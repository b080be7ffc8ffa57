/**
 * A `balsa` process that a test observes and signals while it runs.
 *
 * @module
 */
import { balsa } from "./machines.ts";
import { Subprocess } from "./subprocess.ts";

/** Options of a {@link RunningCommand}. */
export interface RunningOptions {
  /** Additional environment variables. */
  readonly env?: Readonly<Record<string, string>>;
  /** A command that runs Deno, such as `nohup`. */
  readonly wrapper?: readonly string[];
  /** A script that runs in the process before `balsa`. */
  readonly preload?: string;
  /** Runs `deno task ARGS`, as the guides do in a clone, instead of `balsa ARGS`. */
  readonly isTask?: boolean;
}

/** A running `balsa` command, whose standard input is a pipe. */
export class RunningCommand extends Subprocess {
  constructor(args: readonly string[], { env = {}, wrapper = [], preload, isTask }: RunningOptions = {}) {
    const preloads = preload === undefined ? [] : [`--preload=data:text/javascript;base64,${btoa(preload)}`];
    const entry = isTask ? ["task", "--quiet"] : balsa.toSpliced(1, 0, ...preloads);
    super([...wrapper, Deno.execPath(), ...entry, ...args], { env, stdin: "piped" });
  }
}
