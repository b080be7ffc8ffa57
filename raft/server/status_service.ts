/**
 * The client service of a node that has no client protocol. It answers only requests for the node's status, which the
 * status pages of the other members send, and for backups.
 *
 * @module
 */
import type { CborValue } from "../common/encoding/cbor.ts";
import { doneToCbor, refusalReply } from "../wire/reply.ts";
import { readAnyBody } from "../wire/rpc.ts";
import { failWith } from "../wire/rpc_server.ts";
import { chunkReply, viewCode } from "../wire/views.ts";
import type { ClientService, OpenedRaft } from "./open.ts";
import type { ReplicaBackups } from "./replica_backups.ts";
import { serviceStatusOf } from "./own_status.ts";
import { askCluster, type ServiceStatus, statusCode, statusToCbor } from "./status.ts";

/** Returns the service. `current` returns the node's resources, or null until they are open. */
export function statusService(current: () => OpenedRaft | null, backups?: ReplicaBackups): ClientService<CborValue> {
  return {
    readRequest: readAnyBody,
    onRequest(request, respond, client) {
      const [code, view] = Array.isArray(request) ? request : [];
      if (code === viewCode && typeof view === "number" && backups !== undefined) {
        return void backups.answer(view, client).then(
          (chunk) => respond("kind" in chunk ? refusalReply(chunk) : chunkReply(chunk)),
          (error) => respond(failWith(error)),
        );
      }
      const refuse = (message: string): void => respond(refusalReply({ kind: "unavailable", message }));
      if (code !== statusCode) {
        return refuse("this node is a RaftServer or a ReplicatedStateMachine, and serves no clients");
      }
      const status = statusOf(current());
      if (status === null) refuse("this node is starting");
      else respond(doneToCbor(statusToCbor(status)));
    },
    clusterStatus(signal) {
      const opened = current();
      const status = statusOf(opened);
      return opened === null || status === null ? null : askCluster(opened, status, signal);
    },
  };
}

function statusOf(opened: OpenedRaft | null): ServiceStatus | null {
  if (opened === null || opened.members.node === null) return null;
  return serviceStatusOf(opened, opened.members.node.status(), { sessions: 0, calls: callsOf(opened), figures: {} });
}

/** Counts the commands and the linearizable reads that the node has answered. */
function callsOf({ metrics }: OpenedRaft): number {
  if (metrics === undefined) return 0;
  const { commands, reads } = metrics.instruments;
  return [...commands.counts, ...reads.counts].reduce((sum, count) => sum + count, 0);
}
