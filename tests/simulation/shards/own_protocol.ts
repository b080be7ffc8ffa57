/**
 * A client that implements the wire protocol directly, as a client in another language would. It resends a command
 * whose result it has already acknowledged, sends a request to the wrong shard, and keeps a long-poll request open on a
 * shard that moves to another group. The swarm's Clerks do none of this.
 *
 * @module
 */
import { Connections } from "../../../kv/shards/connections.ts";
import { clusterNameOf, groupsOf, type ShardConfiguration, shardOf } from "../../../kv/shards/config.ts";
import type { CborValue } from "../../../raft/common/encoding/cbor.ts";
import { inOneStep, maxStepMs, type ShardHealingContext } from "./shard_healing.ts";
import { Violation } from "../checks/violation.ts";

/** Request codes: `forShard` is from `kv/shards/commands.ts`, the others are from `raft/rsm/service/protocol.ts`. */
const [forShard, execute, wait] = [16, 1, 4];

/** The shard that all requests go to. */
const shard = 0;

/** Sends a request to the group that serves the shard. Resolves to null if there is no reply. */
type Ask = (request: CborValue) => Promise<CborValue | null>;

/**
 * Sends requests for a shard and then moves the shard. Rejects with a {@link Violation} if the shard's group breaks the
 * protocol. A request waits at the group's leader during the move, and with `waitsAtFollowers` also at each follower.
 */
export async function checkOwnProtocol(
  { simulation, world }: ShardHealingContext,
  { shards, groups }: ShardConfiguration,
  waitsAtFollowers: boolean,
): Promise<void> {
  const owner = shards[shard] ?? 0;
  const leader = world.server(world.leaderOf(owner) ?? "");
  if (leader === undefined) throw new Violation("liveness", `group ${owner} has no leader`);
  const { network, clock } = simulation.process("own protocol").start();
  const connections = new Connections({ network, clock, connectTimeoutMs: maxStepMs });
  const askAt = (address: string, request: CborValue): Promise<CborValue | null> =>
    connections.ask(
      { address, clusterName: clusterNameOf(owner), clusterId: "" },
      [forShard, shard, request],
      4 * maxStepMs,
    );
  const ask: Ask = (request) => askAt(leader.address, request);

  const keys = Array.from({ length: 100 }, (_, at) => `own ${at}`);
  const [right, wrong] = [true, false].map((isRight) =>
    keys.find((key) => (shardOf(key, shards.length) === shard) === isRight)
  );
  if (right !== undefined) await checkLateCommand(ask, right);
  if (wrong !== undefined && resultsOf(await ask([execute, [3, [[2, wrong, "lost"]]]])) !== null) {
    throw new Violation(
      "acknowledged-writes",
      `${leader.id} accepts a write to ${wrong}, which belongs to another shard`,
    );
  }

  const other = groupsOf({ groups }).find((group) => group !== owner);
  if (other === undefined) return;
  const watch = (address: string) => askAt(address, [wait, 4 * maxStepMs, [7, true, "", 0, 0, 1_000]]);
  const waiting = waitsAtFollowers ? Promise.all((groups[owner] ?? []).map(watch)) : watch(leader.address);
  await simulation.sleep(100);
  await inOneStep(simulation, "the last move", world.controller().move(shard, other, { force: true }));
  await inOneStep<unknown>(simulation, "the reply to a request that waits on a moved shard", waiting);
}

/** Resends a command after the client has acknowledged its result. */
async function checkLateCommand(ask: Ask, key: string): Promise<void> {
  const opened = await ask([execute, [1]]);
  const session = Array.isArray(opened) && opened[0] === 0 ? opened[1] ?? 0 : 0;
  const append = (serial: number): Promise<CborValue | null> =>
    ask([execute, [2, session, serial, serial, [[2, key, `${serial}`]]]]);
  await append(1);
  await append(2);
  const [late = null] = resultsOf(await append(1)) ?? [];
  if (late !== null) throw new Violation("exactly-once", `a late command is executed again, with the result ${late}`);
}

/** The results in a reply; null if it has none. */
function resultsOf(reply: CborValue | null): readonly CborValue[] | null {
  return Array.isArray(reply) && reply[0] === 0 && Array.isArray(reply[1]) ? reply[1] : null;
}
