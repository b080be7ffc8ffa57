/**
 * The steps that messages give an operator for replacing a node's data directory.
 *
 * - A directory that may hold the only copy of a write is saved first.
 * - A directory is moved aside, never deleted.
 * - An empty node starts with `--join`. With `--peers`, empty nodes could bootstrap a cluster without keys or tokens.
 *
 * Commands stand in backticks, and `tests/e2e/operator/advice_long_test.ts` runs them.
 *
 * @module
 */

/** The data directory that some advice is about. */
export interface AdvisedDirectory {
  /** The name of its node. */
  readonly name: string;
  /** Its path, if known. */
  readonly directory?: string | undefined;
  /** Keeps the names of what is saved apart from those of an earlier incident. */
  readonly clusterId?: string | undefined;
  /** The kind of its state machine, if known. */
  readonly machineKind?: string | undefined;
}

/** Quotes a word for a POSIX shell, if necessary. */
export function shellWord(word: string): string {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;
}

/** Warns that the directory may be the only copy of some writes, and says how to save them. */
export function saveAdvice(advised: AdvisedDirectory): string {
  const { name, directory = "DIR", machineKind = "store" } = advised;
  const warning = `The directory of ${name} may hold the only copy of some writes`;
  if (machineKind !== "store" && machineKind !== "group") return `${warning}, so keep it`;
  const command = `balsa disk export ${shellWord(directory)} > ${shellWord(`${asidePath(advised)}.jsonl`)}`;
  return `${warning}. To save a store's keys, stop ${name} and run \`${command}\``;
}

/** Says how to move the directory aside and join the cluster at `contact`. Continues a sentence. */
export function rejoinAdvice(advised: AdvisedDirectory, contact?: string): string {
  const { name, directory = "DIR" } = advised;
  const command = `mv ${shellWord(directory)} ${shellWord(asidePath(advised))}`;
  return `stop ${name} and run \`${command}\`. ${joinAdvice(name, contact)}`;
}

/** Says how to start empty nodes, so that they join the cluster at `contact`. */
export function joinAdvice(names: string, contact: string = ""): string {
  const flag = contact === "" ? "`--join HOST:PORT` (a running member)" : `\`--join ${contact}\``;
  return `Start ${names} with an empty directory, and with ${flag} in place of any --peers or --join`;
}

/** Says how to go on from a state on disk, which may be newer than a damaged log and than any backup. */
export const importAdvice: string = "If no other member has the data, but the program has an intact `durable` state, " +
  "move the directory aside, and call `importState` with `replacesCluster`";

function asidePath({ directory = "DIR", clusterId = "" }: AdvisedDirectory): string {
  return `${directory.replace(/[/\\]+$/, "")}.old${clusterId === "" ? "" : `-${clusterId}`}`;
}
