/**
 * What an operator does after `disk recover`, or after `disk adopt` on a cluster's only voter.
 *
 * @module
 */
import { joinAdvice, nameOf, portlessAddress } from "../../raft/internal.ts";
import type { DecidedDirectory, DirectoryReport } from "../../raft/internal_node.ts";

/** Returns the steps that bring back the former members, each with its former right to vote. */
export function nextSteps({ name, others, nonVoters = [] }: DecidedDirectory, { state }: DirectoryReport): string {
  const addresses = new Map([...state?.configuration.addresses ?? []].map(([id, address]) => [nameOf(id), address]));
  const addressOf = (member: string): string => addresses.get(member) || "HOST:PORT";
  const add = (member: string, servers: string): string =>
    `balsa member add ${member} ${addressOf(member)}${
      nonVoters.includes(member) ? " --non-voter" : ""
    } --servers ${servers}`;
  const own = addressOf(name);
  // A member that was being replaced shares its name with its replacement.
  const returning = others.filter((other) => other !== name);
  if (returning.length === 0) {
    const start = `Next: start ${name} as before.`;
    return own === portlessAddress ? start : `${start} ${joinAdvice("any other node", own)}.`;
  }

  const names = returning.join(", ");
  const voters = returning.filter((other) => !nonVoters.includes(other));
  const lines = [
    ...voters.length < 2 ? [] : [ifMistaken(name)],
    "Next, with these addresses unless they have changed:",
    `1. Stop ${names}. A data directory that is left there may hold the only copy of some writes.`,
    "   Save a store's keys with `balsa disk export DIR > DIR.old.jsonl`, and run `mv DIR DIR.old`.",
    `2. Start ${name} as before.`,
    `3. ${joinAdvice(names, own)}.`,
    "4. Add each of them:",
    ...returning.map((other) => `     ${add(other, own)}`),
  ];
  if (nonVoters.includes(name)) {
    const servers = voters.map(addressOf).join();
    lines.push(
      `5. ${name} now votes. Make it a non-voter again:`,
      `     balsa member remove ${name} --servers ${servers}`,
      `     ${add(name, servers)}`,
    );
  }
  return lines.join("\n");
}

function ifMistaken(name: string): string {
  return "If a majority of the former members can still run, they have all writes, so skip the steps below. " +
    `Run them first: ${name} then waits, and says how to rejoin them.`;
}
