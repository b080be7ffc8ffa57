/**
 * The message for each row of `may_serve.ts`: why the node waits, and what its operator can do.
 *
 * @module
 */
import { givenWayMessages } from "../../common/encoding/wire_messages.ts";
import { type AdvisedDirectory, rejoinAdvice, saveAdvice, shellWord } from "../../common/errors/advice.ts";
import { nameOf } from "../../core/types.ts";
import type { Meta } from "../../storage/meta.ts";
import { addSelfText } from "../shared/join_advice.ts";
import type { KnownCluster } from "../shared/known_cluster.ts";
import { type ForeignNode, isInactive } from "./findings.ts";
import { areRelated, descendsFrom, replaces } from "./lineage.ts";
import type { Verdict } from "./may_serve.ts";
import { describeMissing, silenceMs } from "./contact_survey.ts";

/** A node's meta file, with its name and the path of its directory. */
type Advised = Meta & AdvisedDirectory & { readonly directory: string };

type Caller = Pick<ForeignNode, "nodeId" | "address">;

/** Returns the message of a waiting node. */
export function waitMessage(cluster: KnownCluster, verdict: Verdict): string {
  return `${nameOf(cluster.id)} waits: ${explain(cluster, verdict)}`;
}

function explain(cluster: KnownCluster, verdict: Verdict): string {
  const { meta: { meta }, directory } = cluster.options;
  const name = nameOf(meta.memberId);
  const own = { ...meta, name, directory };
  switch (verdict.row) {
    case "successor":
    case "laterRelative":
    case "stranded":
      return replacedText(cluster, own, verdict.other, verdict.row === "stranded");
    case "original":
      return `${misplacedText(own, verdict.other)}. ${saveAdvice(own)}`;
    case "recorded":
      return `its cluster, ${meta.clusterId}, ${givenWayMessages.recorded(meta.successorId)}, ` +
        `whose nodes do not answer. Start those nodes. If they are permanently lost, ${returnAdvice(own)}`;
    case "expected":
    case "called": {
      const { nodeId, address, clusterId } = verdict.other;
      const what = verdict.row === "called"
        ? `has contacted it, and may expect ${name} at this address`
        : `expects ${name} at this address, and none of this node's contacts is in that cluster`;
      const restart = `For a new, empty cluster instead, restart ${name} while that cluster is down. `;
      return `${nameOf(nodeId)} at ${address}, a member of cluster ${clusterId}, ${what}. ` +
        `${cluster.names.length === 1 ? restart : ""}` +
        `If ${name} has lost its disk and belongs there, start it with: --join ${address}`;
    }
    case "occupied":
    case "rival":
    case "precedence":
      return blockedText(own, verdict.other);
    case "behind": {
      const { nodeId, address, clusterId } = verdict.other;
      return `${nameOf(nodeId)} at ${address} has entries of cluster ${clusterId} that ${name} lacks. ` +
        `Start the other members of that cluster or, if they are lost, recover ${nameOf(nodeId)} instead. ` +
        stopAdvice(own, clusterId);
    }
    case "restarting": {
      const next = verdict.isAnswering
        ? stopAdvice(own, verdict.clusterId)
        : `If it is permanently lost, restart ${name}`;
      return `cluster ${verdict.clusterId} worked after ${name} had started, and may only be restarting. ${next}`;
    }
    case "listening":
      return `${meta.clusterId === "" ? "an existing cluster" : "former members"} may still contact it at this address`;
    case "silence":
      return `former members may still be running at ${describeMissing(verdict.contacts).join(", ")}. ` +
        `It begins once they refuse connections, or stay silent for ${silenceMs / 1000} s`;
  }
}

/** Says why a copy must not serve at its address. Continues a sentence. */
export function misplacedText(own: AdvisedDirectory, { nodeId, address }: Caller): string {
  const who = address === "" ? nameOf(nodeId) : `${nameOf(nodeId)} at ${address}`;
  return `it is a copy, and ${who} expects a member of its cluster at this address. ` +
    "To run the copy separately, give another address in `listen` (--listen). " +
    `To join that cluster, ${rejoinAdvice(own, address)}`;
}

/** Explains that the cluster of `other` must stop before this node can serve. */
function blockedText(own: Advised, other: ForeignNode): string {
  const { clusterId, address, isConfirmed } = other;
  const sentences = [
    blockerText(own, other),
    `${nameOf(other.nodeId)} at ${address} is a member of that cluster`,
    stopAdvice(own, clusterId),
  ];
  // Moving does not help if this node's own members are at the other cluster's addresses.
  if (!isInactive(own) && !other.isAtMembersAddress) {
    sentences.push("To run both, give this node another address in `listen` (--listen)");
  }
  // Advise joining only a cluster that certainly has a working majority.
  if (isConfirmed) {
    // A leader has all that its own cluster has committed, but may lack what any other cluster has.
    const hasOnlyTheirs = isInactive(own) && own.origin?.formerIds.every((id) => id === clusterId);
    if (!hasOnlyTheirs) sentences.push(saveAdvice(own));
    sentences.push(`To join that cluster, ${rejoinAdvice(own, address)}`);
  }
  return sentences.join(". ");
}

function blockerText(own: Advised, other: ForeignNode): string {
  const { clusterId, isConfirmed } = other;
  if (descendsFrom(own, other)) {
    return `its data comes from cluster ${clusterId}, which ${isConfirmed ? "is still" : "may still be"} running`;
  }
  if (areRelated(own, other)) {
    return `cluster ${clusterId} was recovered or restored from the same cluster as ${own.name}, and takes precedence`;
  }
  return `it is in cluster ${own.clusterId}, but cluster ${clusterId}, which has other data, runs at the same addresses`;
}

function stopAdvice({ name }: Advised, clusterId: string): string {
  return `To use ${name}'s own cluster, first stop the nodes of cluster ${clusterId}`;
}

/** Explains that the cluster of `next` has taken the place of this node's. */
function replacedText(cluster: KnownCluster, own: Advised, next: ForeignNode, isStranded: boolean): string {
  const isProven = descendsFrom(next, own);
  const basis = !isProven && replaces(next, own) ? ", judging by the clocks of the machines that created the two" : "";
  const leads = next.leader === "" ? "" : ` (${nameOf(next.leader)} leads)`;
  const sentences = [
    "these nodes are in two clusters",
    `${own.name} is in cluster ${own.clusterId}, which has been replaced${basis}`,
    `${nameOf(next.nodeId)} at ${next.address} ${givenWayMessages.found(next.clusterId)}${leads}`,
  ];
  // Both clusters go on with the same indexes and terms, so these cannot show that the new one has all of this log.
  if (cluster.hasLog) {
    // A backup this old suggests that the voters' directories are lost, and a non-voter cannot serve without them.
    const isLeftAlone = isStranded || (cluster.lastRole === "nonVoter" && !isProven);
    const back = isLeftAlone ? recoverAdvice(own) : returnAdvice(own);
    sentences.push(saveAdvice(own), `To return to its data, stop the new cluster, then ${back}`);
  }
  sentences.push(
    `To join the new cluster, ${rejoinAdvice(own, next.address)}`,
    `If it then waits to be added, ${addSelfText(cluster, new Map([[next.nodeId, next.address]]))}`,
  );
  return sentences.join(". ");
}

function recoverAdvice({ name, directory }: Advised): string {
  return `recover only the most recent member. For this one, stop ${name} and run ` +
    `\`balsa disk recover ${shellWord(directory)} --accept-loss\``;
}

function returnAdvice(own: Advised): string {
  const { name, directory, successorId, machineKind } = own;
  // Adopting only forgets a recorded successor. That does not help a shard group, whose controller remembers it too.
  if (machineKind === "group") return recoverAdvice(own);
  if (successorId === "") return `restart ${name} and the other members`;
  return `stop ${name}, run \`balsa disk adopt ${shellWord(directory)}\` and start ${name} as before; ` +
    "do likewise on the other members";
}
