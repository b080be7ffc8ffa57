/**
 * `token`: shows and changes a cluster's access tokens and their rights.
 *
 * @module
 */
import type { Token } from "../../mod.ts";
import { secretAdvice, tokenProblem } from "../../raft/internal.ts";
import { CommandFailed, exitUnknown, isOutcomeUnknown, UsageError } from "../common/failure.ts";
import { type Flags, jsonOption } from "../common/command.ts";
import { palette, renderTable } from "../common/render.ts";
import { Interrupted, type ShellCommand, type ShellContext, type TokenCalls } from "../common/session.ts";
import { Termination } from "../process/signals.ts";

/** The `token` commands. */
export const tokenCommands: readonly ShellCommand[] = [
  { name: "token", description: "Show and change access tokens" },
  {
    name: "token list",
    usage: "[--json]",
    description: "Show the tokens and their rights",
    options: [jsonOption],
    run: printTokens,
  },
  {
    name: "token add",
    arguments: "<name>",
    usage: "<name> [--read] [--write] [--admin] [--prefix P]",
    description: "Create a token, shown only once; the first token must have --admin",
    details: [
      "- Unknown outcome. After a timeout or an interrupt, the token may be in",
      "  force. The command then fails, but prints the token with a warning.",
      "- Node identity. A connection is treated as a node's if its certificate",
      "  names hosts or, without TLS, if it proves the node key. A node needs no",
      "  token, but if it sends one, that token's rights apply.",
      "- Without a token, every client that can connect may read the status of the",
      "  nodes and the list of members. In a sharded store, it may also read the",
      "  assignment of shards, and the names and rights of the tokens. The status",
      "  and /readyz of a waiting node may name the path of its data directory.",
      "- Elections are stored under `election/`, so a token for `app/` also covers",
      "  the keys and locks under `election/app/`.",
      "- Storage. A cluster stores only the SHA-256 hash of each secret, which is",
      "  256 random bits.",
      "- Replicated objects and MapReduce. `replicate()` clusters and MapReduce",
      "  coordinators support tokens, but not prefixes. A `replicate()` node",
      "  authenticates its own calls with its certificate. Without TLS, give it the",
      "  `token` option.",
      "- Shards. A group that cannot reach the controller keeps the tokens that it",
      "  knows, so `token remove` reports groups that do not respond.",
    ],
    options: [
      ["--read", "Allow reads"],
      ["--write", "Allow writes"],
      ["--admin", "Allow saving snapshots and changing members and tokens"],
      ["--prefix <prefix>", "Allow access only to keys with this prefix"],
      ["--node-key <file:file>", "Prove the nodes' key instead of sending a token, to replace a lost admin token"],
    ],
    run: addToken,
  },
  {
    name: "token remove",
    arguments: "<name>",
    description: "Revoke a token immediately",
    run: (context, _flags, [name = ""]) =>
      change(context, async (tokens, limits) => {
        if ((await tokens.remove(name, limits)).length === 0) context.output.note(noTokensNote);
      }),
  },
];

/** Default timeout of a call, in milliseconds. It is longer than an election takes. */
const defaultTimeoutMs = 10_000;

/** Creates an access token and prints it. The token cannot be retrieved later. */
async function addToken(context: ShellContext, flags: Flags, [name = ""]: readonly string[]): Promise<void> {
  const read = flags.isSet("read");
  const write = flags.isSet("write");
  const admin = flags.isSet("admin");
  const token: Token = { name, read, write, admin, prefix: flags.text("prefix") };
  const problem = read || write || admin
    ? tokenProblem(token)
    : "it has no rights; add --read, --write or --admin, or several of them";
  if (problem !== null) throw new UsageError(`Cannot add the token ${JSON.stringify(name)}: ${problem}`);
  const { output } = context;
  // A signal's default action would end the process with the only copy of the secret.
  using termination = new Termination();
  try {
    await change(context, async (tokens, limits) => {
      const signal = AbortSignal.any([context.signal, termination.signal]);
      output.result(await tokens.add(token, { ...limits, signal }).catch((error) => printUnconfirmed(context, error)));
      output.note("This token will not be shown again. Pass it to commands in BALSA_TOKEN or with --token");
      if (isPrompt(context) && !context.hasToken) output.note(reopenAdvice(context));
    }, flags.text("nodeKey") ?? undefined);
  } catch (error) {
    if (!termination.signal.aborted || isPrompt(context)) throw error;
    const isUnknown = error instanceof CommandFailed && error.exitCode === exitUnknown;
    throw termination.failure(isUnknown ? "the token may have been added" : "the token was not added");
  } finally {
    // A script of commands must stop too. An interactive prompt cancels only the command, with its own signal.
    if (termination.signal.aborted && !context.signal.aborted) context.isLeaving = true;
  }
}

/** If a failed `add` may have taken effect, prints its token with a warning. Then rethrows the error. */
function printUnconfirmed({ output }: ShellContext, error: Error & { readonly secret?: string }): never {
  if (error.secret === undefined) throw error;
  output.result(error.secret);
  output.note(
    "Warning: this token may be in force, or come into force. Keep it: it will not be shown again. " +
      "To find out, list the tokens; if this is the first token, pass it in BALSA_TOKEN or with --token",
  );
  error.message = error.message.replace(secretAdvice, "");
  throw error;
}

/** Prints a line for each token, or JSON. */
async function printTokens(context: ShellContext, flags: Flags): Promise<void> {
  const { output } = context;
  await call(context, async (tokens, limits) => {
    const list = await tokens.list(limits);
    if (flags.isSet("json")) return output.result(JSON.stringify(list));
    if (list.length === 0) return output.note(noTokensNote);
    const rows = list.map(({ name, prefix, ...rights }) => [
      name,
      (["read", "write", "admin"] as const).filter((right) => rights[right]).join(", "),
      prefix === null ? "all" : JSON.stringify(prefix),
    ]);
    output.result(renderTable(["name", "rights", "keys"], rows, palette(output.colors)));
  });
}

const noTokensNote = "There are no tokens: every client that can connect has full access";
const lostTokenAdvice = "If no admin token is left, create one with a node's certificate and no token, or else with " +
  "`balsa token add rescue --admin --node-key node.key`. If the nodes have neither, first run " +
  "`balsa node-key node.key`, and restart them with `BALSA_NODE_KEY=node.key` in their environment";

type TokenAction = (tokens: TokenCalls, limits: Parameters<TokenCalls["list"]>[0]) => Promise<void>;

/** Like {@link call}, for a call that changes the tokens. */
function change(context: ShellContext, act: TokenAction, nodeKey?: string): Promise<void> {
  return call(context, (tokens, limits) =>
    act(tokens, limits).catch((error) => {
      // This may be a refusal too: a change of the tokens can forbid its own retry.
      if (!isOutcomeUnknown(error)) throw error;
      if (context.signal.aborted) throw new Interrupted("Interrupted; the change may still take effect", exitUnknown);
      throw new CommandFailed(error.message, exitUnknown);
    }), nodeKey);
}

async function call(context: ShellContext, act: TokenAction, nodeKey?: string): Promise<void> {
  const { signal, timeoutMs } = context;
  await using tokens = context.tokens(nodeKey);
  try {
    await act(tokens, { signal, timeoutMs: timeoutMs ?? defaultTimeoutMs });
  } catch (error) {
    if (!isForbidden(error)) throw error;
    const advice = isPrompt(context) ? reopenAdvice(context) : "Pass an admin token in BALSA_TOKEN or with --token";
    throw new CommandFailed(`${error.message}\n${advice}. ${lostTokenAdvice}`);
  }
}

/** Whether the shell reads its commands from standard input. Those commands take no `--token`. */
function isPrompt({ stdinIsFree }: ShellContext): boolean {
  return !stdinIsFree;
}

/** Returns how the prompt gets an access token. It keeps the one with which it was opened. */
export function reopenAdvice({ hasToken }: ShellContext): string {
  const lead = hasToken ? "To use another token" : "This shell has no token. To use one";
  return `${lead}, type exit, and open the shell again with the token in BALSA_TOKEN`;
}

/** Whether a `CallError`, `ClerkError` or `MembersError` says that the caller lacks a right. */
export function isForbidden(error: unknown): error is Error {
  if (!(error instanceof Error)) return false;
  if ("reason" in error && error.reason === "forbidden") return true;
  return "code" in error && error.code === "forbidden";
}
