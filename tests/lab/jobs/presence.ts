/**
 * Lets concurrent tasks in different processes detect each other. Each task keeps a marker file while it runs.
 *
 * @module
 */

/** Milliseconds for which a task keeps its marker file. */
const stayMs = 1000;

/**
 * Keeps a marker file in `directory` for a second. Returns the number of markers that existed at the start, including
 * this one.
 */
export async function countPresent(directory: string, kind: string): Promise<number> {
  await Deno.mkdir(directory, { recursive: true });
  const file = `${directory}/${kind}-${Deno.pid}`;
  await Deno.writeTextFile(file, "");
  let count = 0;
  for await (const { name } of Deno.readDir(directory)) if (name.startsWith(`${kind}-`)) count++;
  await new Promise((resolve) => setTimeout(resolve, stayMs));
  await Deno.remove(file);
  return count;
}

/** Returns the scratch directory that the test passed as a parameter. */
export function scratchOf({ parameters }: { readonly parameters: Readonly<Record<string, string>> }): string {
  const { scratch } = parameters;
  if (scratch === undefined) throw new Error("the test must pass the scratch parameter");
  return scratch;
}
