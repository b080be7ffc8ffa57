/**
 * All nodes are lost while the clients keep running, and the operator continues from an outdated copy of a directory.
 * The operator may then discard that cluster too, and continue from another copy of the same age, which a `Clerk` does
 * not follow.
 *
 * @module
 */
import { adoptDataDirectory, recoverDataDirectory } from "../../../raft/rsm/admin/disk.ts";
import type { DirectoryImage, SeededRandom } from "../../../raft/testing/mod.ts";
import { dataDir } from "../../support/simulated_cluster.ts";
import { Violation } from "../checks/violation.ts";
import type { Store } from "./store.ts";

/** A copy of a node's data directory. */
export interface Copy {
  readonly node: string;
  readonly image: DirectoryImage;
}

/** Copies the directories of all nodes. */
export function copyDirectories({ simulation, nodes }: Store): Copy[] {
  return nodes.map((node) => ({ node, image: simulation.process(node).disk.image(dataDir) }));
}

/**
 * Recovers or adopts a copy, and adds the other voters with empty directories. The other non-voters get empty
 * directories, and stay down. All nodes must be down.
 */
export async function continueFrom(store: Store, { node, image }: Copy, random: SeededRandom): Promise<void> {
  const { simulation, cluster, counters, nonVoters } = store;
  const adopts = store.nodes.length === 1 && random.chance(0.5);
  store.note(`${adopts ? "adopts" : "recovers"} a copy of ${node}`);
  counters.add(adopts ? "outdated copy adopted" : "outdated copy recovered");
  const process = simulation.process(node);
  process.disk.restore(dataDir, image, true);
  await (adopts ? adoptDataDirectory : recoverDataDirectory)(dataDir, process.start());
  process.kill();
  const isNonVoter = nonVoters.includes(node);
  if (isNonVoter) counters.add("non-voter's copy recovered");
  await cluster.start(node, isNonVoter ? { join: cluster.addresses } : {});
  if (nonVoters.length > 0) await checkIsAlone(store, node);
  for (const other of store.nodes.filter((id) => id !== node)) {
    simulation.process(other).disk.restore(dataDir, new Map(), true);
    if (nonVoters.includes(other)) continue;
    await cluster.start(other, { join: [cluster.address(node)] });
    await store.members().add(other, cluster.address(other));
  }
}

/** Checks that a recovered node is the only member, and leads. */
async function checkIsAlone(store: Store, node: string): Promise<void> {
  const { members } = await store.members().list();
  const [only] = members;
  const isSoleVoter = members.length === 1 && only?.name === node && only.role === "voter" && only.isNonVoter !== true;
  if (!isSoleVoter) throw new Violation("members", `after its recovery, ${node} lists ${JSON.stringify(members)}`);
}
