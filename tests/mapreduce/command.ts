/**
 * Runs `balsa mapreduce` as a subprocess, the way a user would.
 *
 * @module
 */

const root = new URL("../../", import.meta.url);

/** A command's exit code and output. */
export interface Ended {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs `deno task mapreduce` with these arguments until it exits. */
export function mapreduce(...words: string[]): Promise<Ended> {
  return run(Deno.execPath(), ["task", "--quiet", "mapreduce", ...words]);
}

/** Like {@link mapreduce}, but runs in a private mount namespace in which `directory` is a mount point. */
export function mapreduceWithMount(directory: string, ...words: string[]): Promise<Ended> {
  const script = 'mount -t tmpfs none "$0" && exec "$@"';
  const command = [Deno.execPath(), "task", "--quiet", "mapreduce", ...words];
  return run("unshare", ["--map-root-user", "--mount", "sh", "-c", script, directory, ...command]);
}

async function run(command: string, args: string[]): Promise<Ended> {
  const { code, stdout, stderr } = await new Deno.Command(command, { args, cwd: root, env: { NO_COLOR: "1" } })
    .output();
  const decoder = new TextDecoder();
  return { code, stdout: decoder.decode(stdout), stderr: decoder.decode(stderr) };
}
