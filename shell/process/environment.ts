/**
 * Preserves the environment of a program that is started through `sh`. Every `sh` resets some variables, and dash also
 * drops those whose names are not identifiers, such as `my.setting` or `INPUT_MY-NAME`. So `sh` starts the program
 * through `env`, which sets these variables again.
 *
 * @module
 */

/** A program with its arguments, and the variables to add to its environment. */
interface Invocation {
  readonly words: readonly string[];
  readonly env: Readonly<Record<string, string>>;
}

const envProgram = "/usr/bin/env";
const resetByShells = /^(?:IFS|LINENO|OLDPWD|OPTARG|OPTIND|PPID|PS[1-4]|RANDOM|SECONDS|BASHOPTS|SHELLOPTS)$/;

/**
 * Wraps the command line `words` in a call to `env`, if that is needed. When `sh` execs the result, the program gets
 * the whole environment of this process.
 */
export function throughShell(words: readonly string[]): Invocation {
  const isReadable = Deno.permissions.querySync({ name: "env" }).state === "granted";
  const assignments = Object.entries(isReadable ? Deno.env.toObject() : {})
    .filter(([name]) => !/^[A-Za-z_]\w*$/.test(name) || resetByShells.test(name))
    .map(([name, value]) => `${name}=${value}`);
  if (assignments.length === 0) return { words, env: {} };
  // If the program's name contains an equals sign, `env` would mistake the name for an assignment. Such a program is
  // started through `nice -n 0`, which has no other effect.
  const program = words[0]?.includes("=") ? ["nice", "-n", "0", ...words] : words;
  if (!canExpand()) return { words: [envProgram, "--", ...assignments, ...program], env: {} };
  // The values may be secret, and other users can read a command line. Each assignment is therefore passed in a
  // temporary variable. `env -S` reads the assignment from that variable, and removes the variable from the
  // environment.
  const carriers = assignments.map((assignment, at) => [`BALSA_CARRIED_${at}`, assignment] as const);
  const script = [...carriers.map(([name]) => `-u ${name}`), "--", ...carriers.map(([name]) => `\${${name}}`)];
  return { words: [envProgram, "-S", script.join(" "), ...program], env: Object.fromEntries(carriers) };
}

/** Returns whether `env` has the option `-S`. GNU and macOS have it; BusyBox does not. */
function canExpand(): boolean {
  try {
    return new Deno.Command(envProgram, { args: ["-S", "-i"] }).outputSync().success;
  } catch {
    return false; // For example, `--allow-run` does not include `env`.
  }
}
