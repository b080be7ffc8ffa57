/**
 * The cluster in the archives that has non-voters. What {@link writeNonVoters} writes must never change, because
 * `write.ts` ran it.
 *
 * @module
 */
import { until } from "../../support/until.ts";
import { address, type Checkout, coverBySnapshot, soleNode, type Stage, stageOptions, stages } from "./stages.ts";

/** The non-voter that each stage adds, and the number of its address. The only voter is n1. */
export const nonVoters: Readonly<Record<Stage, { readonly id: string; readonly n: number }>> = {
  snapshot: { id: "r1", n: 2 },
  log: { id: "r2", n: 3 },
};

/** Writes the directories of the voter and of both non-voters. Each stage also puts a key with its name. */
export async function writeNonVoters({ balsa }: Checkout, out: string): Promise<void> {
  const { Clerk, KvServer, MembersClient, realPlatform } = balsa;
  const join = [address(1)];
  for (const [at, stage] of stages.entries()) {
    await using stack = new AsyncDisposableStack();
    const options = (id: string) => ({ ...stageOptions(stage, realPlatform), dataDir: `${out}/non_voters/${id}` });
    const servers = [stack.use(await KvServer.start({ ...soleNode("n1", 1), ...options("n1") }))];
    for (const { id, n } of Object.values(nonVoters).slice(0, at + 1)) {
      servers.push(stack.use(await KvServer.start({ id, listen: address(n), join, ...options(id) })));
    }
    await new MembersClient(join).add(nonVoters[stage].id, address(nonVoters[stage].n), { voter: false });
    await using clerk = new Clerk(join);
    await clerk.put(stage, "written");
    await until("the non-voters to catch up", () => new Set(servers.map((one) => one.status().lastApplied)).size === 1);
    if (stage === "log") continue;
    for (const server of servers) await coverBySnapshot(server, () => clerk.put("padding", "x".repeat(1_000)));
  }
}
