/**
 * Carries environment variables through `sh`. A shell resets some variables, and dash drops those whose names are not
 * identifiers, such as `my.setting` or `INPUT_MY-NAME`. `env` sets them again after the shell has run.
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

/** Returns the invocation that a shell must `exec`, so that `words` runs with the whole environment of this process. */
export function throughShell(words: readonly string[]): Invocation {
  const isReadable = Deno.permissions.querySync({ name: "env" }).state === "granted";
  const assignments = Object.entries(isReadable ? Deno.env.toObject() : {})
    .filter(([name]) => !/^[A-Za-z_]\w*$/.test(name) || resetByShells.test(name))
    .map(([name, value]) => `${name}=${value}`);
  if (assignments.length === 0) return { words, env: {} };
  // `env` would take a program name with an equals sign for an assignment. `nice -n 0` only runs the program.
  const program = words[0]?.includes("=") ? ["nice", "-n", "0", ...words] : words;
  if (!canExpand()) return { words: [envProgram, "--", ...assignments, ...program], env: {} };
  // Other users can read a command line, so the values travel in variables that `env` expands and removes.
  const carriers = assignments.map((assignment, at) => [`BALSA_CARRIED_${at}`, assignment] as const);
  const script = [...carriers.map(([name]) => `-u ${name}`), "--", ...carriers.map(([name]) => `\${${name}}`)];
  return { words: [envProgram, "-S", script.join(" "), ...program], env: Object.fromEntries(carriers) };
}

/** Returns whether `env` has the option `-S`. GNU and macOS have it; BusyBox does not. */
function canExpand(): boolean {
  try {
    return new Deno.Command(envProgram, { args: ["-S", "-i"] }).outputSync().success;
  } catch {
    return false; // Deno may run only some programs.
  }
}
