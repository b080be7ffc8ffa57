/**
 * Runs the programs that a build needs.
 *
 * @module
 */

/** Runs a program and returns its standard output. Throws with all of its output if it fails. */
export async function run(command: string, args: readonly string[], cwd: string): Promise<string> {
  const { success, stdout, stderr } = await new Deno.Command(command, { args: [...args], cwd }).output();
  const text = new TextDecoder().decode(stdout);
  if (success) return text;
  throw new Error(`Cannot build: ${command} ${args[0]} failed:\n${text}${new TextDecoder().decode(stderr)}`);
}
