/**
 * Counts how groups answer queries across shards (`kv/shards/machine/across_shards.ts`), and reads keys as they expire.
 *
 * @module
 */
import type { ShardClerk } from "../../../kv/shards/client/clerk.ts";
import { ShardGroupMachine } from "../../../kv/shards/machine/machine.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { setThresholds } from "../../support/thresholds.ts";
import { Violation } from "../checks/violation.ts";

const situations = {
  whole: "shards read together",
  otherGroup: "read of shards led to another group",
  moved: "moving shard left out of a read",
  expiring: "expiring shard left out of a read",
  overLimit: "read of shards beyond a limit",
} as const;

/** The situations, as named in reports. */
export const groupReadSituations: readonly string[] = Object.values(situations);

/** Counts the situations of one run. */
export class GroupReadCounter {
  readonly counts: Record<string, number> = Object.fromEntries(groupReadSituations.map((name) => [name, 0]));

  /** Watches all groups. Unlike a stub, it keeps no record of the calls. */
  observe(): Disposable {
    const { prototype } = ShardGroupMachine;
    const { query } = prototype;
    const count = (situation: keyof typeof situations): void => void this.counts[situations[situation]]!++;
    prototype.query = function (this: ShardGroupMachine, request) {
      const answers = query.call(this, request);
      for (const [at, answer] of answers?.entries() ?? []) {
        const asked = request.queries[at];
        if (asked?.kind !== "acrossShards" || !("shards" in answer)) continue;
        const omitted = [...asked.shards.keys()].filter((shard) => asked.shards[shard] && !answer.shards[shard]);
        if (asked.group !== this.group) count("otherGroup");
        else if (answer.answers.length === 0) count("overLimit");
        else if (omitted.length === 0) count("whole");
        else count(omitted.some((shard) => this.state.serving.has(shard)) ? "expiring" : "moved");
      }
      return answers;
    };
    return { [Symbol.dispose]: () => void (prototype.query = query) };
  }
}

/** Reads keys in all shards until they have expired. No kind of read may find more than an earlier one has. */
export async function readExpiringKeys(simulation: Simulation, clerk: ShardClerk): Promise<void> {
  const prefix = "expiring/";
  const keys = Array.from({ length: 8 }, (_, at) => prefix + at);
  await Promise.all(keys.map((key, at) => clerk.put(key, "v", { ttlMs: 100 + 10 * at })));
  const scan = async () => (await Array.fromAsync(clerk.scan({ prefix }))).length;
  const reads = [
    () => clerk.count({ prefix }),
    async () => (await clerk.getMany(keys)).filter(({ version }) => version > 0).length,
    scan,
    async () => {
      using _thresholds = setThresholds({ "acrossShards.searches": 1 });
      return await scan();
    },
  ];
  for (let turn = 0, earlier = keys.length; earlier > 0; turn++) {
    const found = await reads[turn % reads.length]!();
    if (found > earlier) throw new Violation("linearizability", `${found} expiring keys were read after ${earlier}`);
    earlier = found;
    await simulation.sleep(1);
  }
}
