/**
 * All nodes are lost while the clients keep running, and the operator continues from an outdated copy of a directory.
 * The operator may then discard that cluster too, and continue from another copy of the same age.
 *
 * @module
 */
import { adoptDataDirectory, recoverDataDirectory } from "../../../raft/admin/disk.ts";
import type { DirectoryImage, SeededRandom } from "../../../raft/testing/mod.ts";
import { dataDir } from "../../support/simulated_cluster.ts";
import type { Store } from "./store.ts";

/** A copy of a node's data directory. */
export interface Copy {
  readonly node: string;
  readonly image: DirectoryImage;
}

/** Copies the directories of all nodes. */
export function copyDirectories({ simulation, cluster }: Store): Copy[] {
  return cluster.ids.map((node) => ({ node, image: simulation.process(node).disk.image(dataDir) }));
}

/** Recovers or adopts a copy, and adds the other nodes with empty directories. All nodes must be down. */
export async function continueFrom(store: Store, { node, image }: Copy, random: SeededRandom): Promise<void> {
  const { simulation, cluster, counters, plan } = store;
  const adopts = plan.nodes === 1 && random.chance(0.5);
  store.note(`${adopts ? "adopts" : "recovers"} a copy of ${node}`);
  counters.add(adopts ? "outdated copy adopted" : "outdated copy recovered");
  const process = simulation.process(node);
  process.disk.restore(dataDir, image, true);
  await (adopts ? adoptDataDirectory : recoverDataDirectory)(dataDir, process.start());
  process.kill();
  await cluster.start(node);
  for (const other of cluster.ids.filter((id) => id !== node)) {
    simulation.process(other).disk.restore(dataDir, new Map(), true);
    await cluster.start(other, { join: [cluster.address(node)] });
    await store.members().add(other, cluster.address(other));
  }
}
