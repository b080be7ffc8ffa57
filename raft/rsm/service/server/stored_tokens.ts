/**
 * Finds out at a node's start whether its store has access tokens. The applied state cannot tell: a node applies its
 * log only once a leader has confirmed it, and must know before then whom to believe (`members/shared/node_trust.ts`).
 *
 * @module
 */
import { nameOf } from "../../../core/types.ts";
import { nodeKeySince } from "../../../core/version.ts";
import type { RaftNode } from "../../../node/node.ts";
import { createKeyAdvice, NodeOptionsError, type OpenedRaft } from "../../../server/open.ts";

/** Encoded commands of a log, in batches. */
export type StoredCommands = AsyncIterable<readonly Uint8Array[]>;

/** Where a service keeps its tokens. */
export interface TokenSource {
  /** Whether the applied state has tokens; null if it cannot tell. */
  hasTokens(): boolean | null;
  /** Whether a command may change the tokens, judged by its first two bytes. */
  readonly mayChangeTokens: (head: Uint8Array) => boolean;
  /** Whether there are tokens once those of the unapplied commands are applied. */
  hasTokensAfter(commands: StoredCommands): Promise<boolean>;
  /** See `TokenFacts.partners`. */
  readonly partners?: (() => readonly string[]) | undefined;
}

const batchEntries = 4096;
const batchBytes = 4 * 2 ** 20;

/** Reports the stored tokens to the node's trust. Throws if they need a key, and the node has none. */
export async function checkStoredTokens(opened: OpenedRaft, node: RaftNode, source: TokenSource): Promise<void> {
  const { members } = opened;
  const { trust, knownConfiguration, options: { meta: { meta: { firstEntry } }, version, isOffline } } = members;
  // A recovery has dropped members that the log still lists.
  const isRecovered = firstEntry !== null && firstEntry.index > node.readableState.log.last.index;
  const configuration = isRecovered ? firstEntry.configuration : knownConfiguration;
  // A single node applies its log at once.
  if (!trust.dependsOnKey || trust.isAlone(configuration)) return;
  const hasTokens = await source.hasTokensAfter(unappliedCommands(opened, node, source));
  trust.foundStored(hasTokens);
  if (!hasTokens || trust.hasKey || isOffline || version < nodeKeySince) return;
  const name = nameOf(node.id);
  throw new NodeOptionsError(
    `Cannot start node ${name}: its store has access tokens and other nodes, so without TLS it needs a node ` +
      `key, or any local process could pass for a node. If the other nodes have none either, ${createKeyAdvice}`,
  );
}

async function* unappliedCommands(
  { storage }: OpenedRaft,
  node: RaftNode,
  { mayChangeTokens }: TokenSource,
): StoredCommands {
  const { log } = node.readableState;
  const { first, last } = storage.storedCommands.spanOf(mayChangeTokens, node.appliedIndex);
  for (let index = first; index <= Math.min(last, log.last.index);) {
    const entries = index < log.firstIndex ? await node.readEvicted(index) : log.slice(index, batchEntries, batchBytes);
    // The node has meanwhile compacted or truncated its log, so it has a leader.
    if (entries.length === 0) return;
    index += entries.length;
    yield entries.flatMap((entry) => entry.kind === "command" && mayChangeTokens(entry.data) ? [entry.data] : []);
  }
}
