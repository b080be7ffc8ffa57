/**
 * A caller without a token, key or certificate, who sends every request of every role under every claim.
 *
 * @module
 */
import { Clerk, type Platform, TokensClient } from "../../../../mod.ts";
import { ShardClerk, ShardTokens } from "../../../../kv/mod.ts";
import { dropToCbor, fetchToCbor, groupViewRequest } from "../../../../kv/shards/protocol.ts";
import type { CborValue } from "../../../../raft/common/encoding/cbor.ts";
import { sleep } from "../../../../raft/common/ports/clock.ts";
import type { Network } from "../../../../raft/common/ports/network.ts";
import { type MemberRequest, NodeClient } from "../../../../raft/members/shared/protocol.ts";
import type { RaftNode } from "../../../../raft/mod.ts";
import { viewRequest } from "../../../../raft/rsm/service/protocol.ts";
import { dial } from "../../../../raft/wire/dial.ts";
import { frameHeaderBytes } from "../../../../raft/wire/frame.ts";
import { anonymousHello, decodeHello, encodeHello, type Hello } from "../../../../raft/wire/hello.ts";
import { wireLimits } from "../../../../raft/wire/limits.ts";
import { encodeMessageFrame } from "../../../../raft/wire/message_codec.ts";
import { withNodeKey } from "../../../../raft/wire/node_proof.ts";
import { leaderTarget } from "../../../../raft/wire/relay_hello.ts";
import { readAnyBody } from "../../../../raft/wire/rpc.ts";
import { RpcClient } from "../../../../raft/wire/rpc_client.ts";
import { minWireVersion } from "../../../../raft/core/version.ts";

/** A node under test. */
export interface Target {
  readonly address: string;
  readonly node: RaftNode;
  readonly clusterId: string;
  readonly kind: "store" | "controller" | "group";
}

/** What a caller says about itself. */
export interface Claim {
  readonly hello: Partial<Hello>;
  readonly secret?: string;
}

/** Returns the ways to pose as a node. `memberId` is that of a real member. */
export function claimsOf(memberId: string): Record<string, Claim> {
  const nodeId = "n9#claimed";
  return {
    "nothing": { hello: {} },
    "a made-up id": { hello: { nodeId } },
    "a member's id": { hello: { nodeId: memberId } },
    "the last release": { hello: { nodeId, version: minWireVersion } },
    "to be a relay": { hello: { nodeId, address: "relayed for 127.0.0.1:1" } },
    "another key": { hello: { nodeId }, secret: "x".repeat(32) },
  };
}

function claiming(network: Network, { hello, secret }: Claim): Network {
  const rewriting: Network = {
    listen: (...all) => network.listen(...all),
    async connect(...all) {
      const socket = await network.connect(...all);
      const write = socket.write.bind(socket);
      socket.write = (frame) => {
        socket.write = write;
        const outcome = decodeHello(frame.subarray(frameHeaderBytes));
        if (outcome.kind !== "ok") throw new Error("the first frame is no hello");
        return write(encodeHello({ ...outcome.hello, ...hello }));
      };
      return socket;
    },
  };
  return withNodeKey(
    rewriting,
    secret === undefined ? undefined : { secret, newNonce: () => "1", isDemanded: () => false },
  );
}

const succeeds = (call: Promise<unknown>): Promise<boolean> => call.then(() => true, () => false);
const timeoutMs = 2_000;

/** Returns the names of the client calls that succeed. The store has the key "secret". */
export async function callsGranted(
  platform: Platform,
  servers: readonly string[],
  claim: Claim,
  isSharded = false,
): Promise<string[]> {
  const options = { network: claiming(platform.network, claim), clock: platform.clock, timeoutMs };
  const withRandom = { ...options, random: platform.random };
  await using clerk = new (isSharded ? ShardClerk : Clerk)(servers, withRandom);
  await using tokens = new (isSharded ? ShardTokens : TokensClient)(servers, withRandom);
  return await namesOfGranted({
    get: () => succeeds(clerk.get("secret")),
    "stale get": () => succeeds(clerk.get("secret", { consistency: "stale" })),
    count: () => succeeds(clerk.count({ prefix: "" })),
    async watch() {
      await using watch = clerk.watch({ key: "secret" }, { snapshot: "first" });
      return await succeeds(watch.started);
    },
    put: () => succeeds(clerk.put("planted", "1")),
    // A store that believes the caller says that there is no such token.
    tokens: () =>
      tokens.remove("nobody").then(() => true, ({ message }) => message.includes("no token nobody") && !isSharded),
    "token add": async () =>
      isSharded && await succeeds(tokens.add({ name: "mine", read: true, write: true, admin: true, prefix: null })),
  });
}

/** Returns the names of the single frames that a node serves, directly or as a relay. The last one deposes its leader. */
export async function framesGranted(platform: Platform, target: Target, claim: Claim): Promise<string[]> {
  const { address, node, clusterId, kind } = target;
  const { clock } = platform;
  const network = claiming(platform.network, claim);
  const dialing = { network, clock, timeoutMs, cluster: null };
  const source = { group: 1, frozenAt: 1, since: 1 };
  const adminRequests: Record<string, CborValue> = kind === "group"
    ? {
      backup: groupViewRequest(0),
      fetch: fetchToCbor({ shard: 0, source, offset: 0, by: 2 }),
      drop: dropToCbor(0, source),
    }
    : { backup: viewRequest(0) };
  const { index, term } = node.readableState.log.last;
  const round = { number: 1, founder: "n9#claimed" };
  const configuration = node.status().configuration;
  /** All kinds, except those that describe the members. */
  const memberRequests: Record<Exclude<MemberRequest["kind"], "about" | "delay" | "canLead">, MemberRequest> = {
    promise: { kind: "promise", round, names: [] },
    hold: { kind: "hold", draft: { round, clusterId, configuration } },
    founded: { kind: "founded", clusterId },
    quorum: { kind: "quorum" },
    report: { kind: "report" },
    entries: { kind: "entries", term, first: index, last: index },
    time: { kind: "time" },
    change: { kind: "change", change: { action: "remove", name: "n8", address: "" } },
    upgrade: { kind: "upgrade", version: configuration.version },
  };
  const attempts: Record<string, () => Promise<boolean>> = {};
  for (const asksForRelay of [false, true]) {
    const prefix = asksForRelay ? "relayed " : "";
    for (const [name, request] of Object.entries(adminRequests)) {
      attempts[prefix + name] = async () => {
        const client = await RpcClient.connect(network, address, { ...dialing, asksForRelay });
        const outcome = await client.ask(request, readAnyBody, { clock, timeoutMs });
        client.close("done");
        const [notLeader, forbidden] = [1, 10];
        return outcome.kind === "reply" && ![notLeader, forbidden].includes((outcome.body as number[])[0]!);
      };
    }
    for (const [name, request] of Object.entries(memberRequests)) {
      attempts[prefix + name] = async () => {
        const hello = {
          ...anonymousHello,
          role: "member",
          clusterId,
          targetNodeId: asksForRelay ? leaderTarget : "",
        } as const;
        using asked = await NodeClient.dial(address, { ...dialing, hello }) as NodeClient;
        const reply = await asked.request(request).catch(() => null);
        return reply !== null &&
          !(reply.kind === "refused" && /only a node|requires a token|the leader is/.test(reply.reason));
      };
    }
  }
  attempts["lead"] = async () => {
    const from = claim.hello.nodeId ?? "n9#claimed";
    const hello = { ...anonymousHello, role: "peer", nodeId: from, clusterId, targetNodeId: node.id } as const;
    const peer = await dial(network, address, { ...dialing, limits: wireLimits, hello });
    if (peer.kind !== "connected") return false;
    const { currentTerm, log } = node.readableState;
    const header = { from, to: node.id, term: currentTerm + 100, usesLease: false, prevLog: log.last };
    peer.connection.send(
      encodeMessageFrame({ ...header, type: "AppendEntries", entries: [], leaderCommit: 0, readRound: 0 }),
    );
    await sleep(clock, 100);
    peer.connection.close("done");
    return node.readableState.currentTerm >= header.term;
  };
  return await namesOfGranted(attempts);
}

async function namesOfGranted(attempts: Record<string, () => Promise<boolean>>): Promise<string[]> {
  const granted: string[] = [];
  for (const [name, attempt] of Object.entries(attempts)) if (await attempt()) granted.push(name);
  return granted;
}
