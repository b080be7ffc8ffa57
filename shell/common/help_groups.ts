/**
 * The groups in which help lists the commands, at the prompt and on the command line.
 *
 * @module
 */
import { width, wrap } from "./render.ts";

/** Each heading with the first words of its commands, in the order of help. */
const groups: Readonly<Record<string, readonly string[]>> = {
  "First steps": ["put", "append", "get", "start", "shell", "demo", "help", "exit"],
  "Keys": ["del", "cas", "incr", "ttl", "expire", "mget", "scan", "ls", "sizes", "txn", "collections"],
  "Coordination": ["watch", "lease", "lock", "locks", "queue"],
  "Cluster": ["node", "status", "leader", "member", "stop", "restart", "shards", "join", "leave", "move", "rebalance"],
  "Security": ["token", "tls", "node-key"],
  "Maintenance": ["export", "import", "snapshot", "upgrade", "disk", "recover", "give-up"],
  "Programs": ["state", "call", "jobs", "connect", "mapreduce"],
};

/** A term of a help page, such as a command or an option, and what it does. */
export type HelpRow = readonly [term: string, description: string];

/** Sorts commands into groups, and leaves out empty groups. Commands that no group names come last, under "Other". */
export function inGroups(commands: readonly HelpRow[]): (readonly [heading: string, rows: readonly HelpRow[]])[] {
  const named = (word: string): HelpRow[] => commands.filter(([term]) => term.split(" ", 1)[0] === word);
  const sorted = Object.entries(groups).map(([heading, words]) => [heading, words.flatMap(named)] as const);
  const others = commands.filter((command) => !sorted.some(([, rows]) => rows.includes(command)));
  return [...sorted, ["Other", others] as const].filter(([, rows]) => rows.length > 0);
}

/** Formats rows as two columns, wrapping the second. The lines leave space for an indent of two columns. */
export function columnsOf(rows: readonly HelpRow[], columns: number, paint = (text: string): string => text): string[] {
  const indent = Math.max(...rows.map(([left]) => width(left))) + 2;
  return rows.flatMap(([left, right]) =>
    wrap(right, columns - indent - 2).map((text, at) =>
      (at === 0 ? paint(left) + " ".repeat(indent - width(left)) : " ".repeat(indent)) + text
    )
  );
}
