/**
 * A client that speaks the protocol by itself, as one in another language does: requests come late, for the wrong shard, and
 * wait at a shard that leaves. The Clerks of the swarm do none of this.
 *
 * @module
 */
import { Connections } from "../../../kv/shards/connections.ts";
import { clusterNameOf, groupsOf, type ShardConfiguration, shardOf } from "../../../kv/shards/config.ts";
import type { CborValue } from "../../../raft/encoding/cbor.ts";
import { inOneStep, maxStepMs, type ShardHealingContext } from "./shard_healing.ts";
import { Violation } from "../violation.ts";

/** What requests begin with: for a shard (`shards/commands.ts`), to execute and to wait (`raft/service/protocol.ts`). */
const [forShard, execute, wait] = [16, 1, 4];

/** The shard that is asked. */
const shard = 0;

/** Has the group that serves the shard do something; null when no answer has come. */
type Ask = (request: CborValue) => Promise<CborValue | null>;

/** Asks the group that serves a shard, and then moves that. Rejects with a {@link Violation} when the group does not keep to the protocol. */
export async function checkOwnProtocol(
  { simulation, world }: ShardHealingContext,
  { shards, groups }: ShardConfiguration,
): Promise<void> {
  const owner = shards[shard] ?? 0;
  const leader = world.server(world.leaderOf(owner) ?? "");
  if (leader === undefined) throw new Violation("liveness", `group ${owner} has no leader`);
  const { network, clock } = simulation.process("own protocol").start();
  const connections = new Connections({ network, clock, connectTimeoutMs: maxStepMs });
  const destination = { address: leader.address, clusterName: clusterNameOf(owner) };
  const ask: Ask = (request) => connections.ask(destination, [forShard, shard, request], 4 * maxStepMs);

  const keys = Array.from({ length: 100 }, (_, at) => `own ${at}`);
  const [right, wrong] = [true, false].map((isRight) =>
    keys.find((key) => (shardOf(key, shards.length) === shard) === isRight)
  );
  if (right !== undefined) await checkLateCommand(ask, right);
  if (wrong !== undefined && resultsOf(await ask([execute, [3, [[2, wrong, "lost"]]]])) !== null) {
    throw new Violation(
      "acknowledged-writes",
      `${leader.id} takes a write to ${wrong}, which no client looks for there`,
    );
  }

  const other = groupsOf({ groups }).find((group) => group !== owner);
  if (other === undefined) return;
  const told = ask([wait, 4 * maxStepMs, [7, true, "", 0, 0, 1_000]]);
  await simulation.sleep(100);
  await inOneStep(simulation, "the last move", world.controller().move(shard, other));
  await inOneStep(simulation, "an answer to who waits at a shard that has left", told);
}

/** A command comes once more when its client has said that it has the result. */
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
