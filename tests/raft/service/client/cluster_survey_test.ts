/** Tests which cluster a new client uses when its addresses belong to different clusters. */
import { assertEquals } from "@std/assert";
import { findRival, type RivalCluster } from "../../../../raft/service/client/cluster_survey.ts";

/**
 * Runs `findRival` for a client that has reached cluster "a". The other servers are in the given clusters. The id
 * "silent" stands for a server that does not answer.
 */
function rivalAmong(...clusterIds: string[]): Promise<RivalCluster | null> {
  return findRival({ clusterId: "a" }, clusterIds.map((_, at) => String(at)), (address) => {
    const clusterId = clusterIds[Number(address)] ?? "";
    return clusterId === "silent" ? Promise.reject(new Error("no answer")) : Promise.resolve({ clusterId });
  });
}

Deno.test("cluster survey: the cluster found first wins, unless another cluster answers at more addresses", async () => {
  assertEquals(await rivalAmong("a", "b"), null);
  assertEquals(await rivalAmong("", "silent"), null);
  assertEquals(await rivalAmong("b", "silent"), { clusterId: "b", addresses: ["0"], isLarger: false });
  assertEquals(await rivalAmong("b", "b"), { clusterId: "b", addresses: ["0", "1"], isLarger: true });
});
