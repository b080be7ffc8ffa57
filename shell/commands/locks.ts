/**
 * locks: shows who holds a lock or leads an election, and releases it.
 *
 * @module
 */
import { electionPrefix } from "../../kv/internal.ts";
import { CommandFailed, UsageError } from "../common/failure.ts";
import { type Flags, jsonOption } from "../common/command.ts";
import { call, printDone, type ShellCommand, type ShellContext } from "../common/session.ts";

/** The `locks` command. */
export const locksCommand: ShellCommand = {
  name: "locks",
  arguments: "<action:string:locks> [words...]",
  usage: "show|release …",
  description: "Show the holder of a lock or the leader of an election, or release it",
  details: [
    "locks show <name>: show the holder's fencing token, and the time left",
    "locks release <name> <token>: release the lock, if that token still holds it",
    "",
    "The lock of an election is called election/NAME; `show` adds the value that",
    "its leader has proclaimed.",
    "",
    "A holder that is alive notices a release only at its next renewal, and until",
    "then works beside the next holder. So stop it first, unless its resources",
    "check the fencing token.",
  ],
  options: [jsonOption],
  choices: { locks: ["show", "release"] },
  run,
};

async function run(context: ShellContext, flags: Flags, [action, ...rest]: readonly string[]): Promise<void> {
  const [name = "", token = ""] = rest;
  const asJson = flags.isSet("json");
  if (action === "show" && rest.length === 1) return await show(context, name, asJson);
  if (action === "release" && rest.length === 2) return await release(context, name, tokenOf(token), asJson);
  throw new UsageError(
    `Cannot run locks ${action}: write locks show <name>, or locks release <name> <token> with the token that it shows`,
  );
}

async function show(context: ShellContext, name: string, asJson: boolean): Promise<void> {
  const { clerk, output } = context;
  const { token, remainingMs } = await call(
    context,
    "show the lock",
    name,
    (options) => clerk.lockState(name, options),
  );
  const value = token === 0 ? undefined : await proclaimedValue(context, name, token);
  if (asJson) return output.result(JSON.stringify({ lock: name, token, remainingMs, value }));
  if (token === 0) return output.result(`Lock ${JSON.stringify(name)} is free`);
  const leader = value === undefined ? "" : `; the leader is ${JSON.stringify(value)}`;
  output.result(
    `Lock ${JSON.stringify(name)} is held with token ${token}, for ${remainingMs} ms unless renewed${leader}`,
  );
}

/** Returns what the holder of `token` has proclaimed, if the lock is that of an election. */
async function proclaimedValue(context: ShellContext, name: string, token: number): Promise<string | undefined> {
  if (!name.startsWith(electionPrefix) || name === electionPrefix) return undefined;
  const election = context.clerk.election(name.slice(electionPrefix.length));
  const leader = await call(context, "show the lock", name, (options) => election.leader(options));
  return leader?.token === token ? leader.value : undefined;
}

async function release(context: ShellContext, name: string, token: number, asJson: boolean): Promise<void> {
  const ok = await call(context, "release", name, (options) => context.clerk.releaseLock(name, token, options));
  if (asJson) context.output.result(JSON.stringify({ lock: name, ok }));
  if (!ok) {
    throw new CommandFailed(
      `Not released: token ${token} does not hold ${JSON.stringify(name)}; see who does: locks show`,
    );
  }
  if (!asJson) printDone(context);
}

function tokenOf(word: string): number {
  if (/^[1-9]\d*$/.test(word) && Number.isSafeInteger(Number(word))) return Number(word);
  throw new UsageError(`Cannot use "${word}": give the fencing token that locks show prints`);
}
