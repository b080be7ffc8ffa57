/**
 * Founding: nodes started with the same `--peers` become a cluster. All of them must take part in this one decision.
 * Afterwards a majority is enough.
 *
 * ```text
 * a  The founder is the first node by name. It writes a new round, then requests from all others a promise to reject earlier
 *    rounds.
 * b  A node promises if it is in no cluster, if its own --peers have the same names and its address for the founder leads to
 *    that very directory, and if it has not promised a later round. It writes the round, then replies with its draft, if any.
 * c  Once all have promised, the founder takes the draft of the latest round. If there is none, it makes one: a new cluster
 *    id, and all member ids.
 * d  All others write the draft, unless they have promised a later round. The founder writes it last.
 * e  The cluster is founded. The log of each member begins with the same entry 1 of term 1: the draft's configuration.
 * ```
 *
 * All must answer, and promises are written, because otherwise two processes that both run as n1 could found two clusters. The
 * draft has all member ids, because a cluster of one would acknowledge on one disk. Without rounds, a disk lost between c and
 * e would block the founding for ever. A founder that has lost its disk completes the draft that it finds, which does not
 * contain its new id. It then replaces its former directory like any empty directory.
 *
 * A crash leaves a promise or a draft, and the next round continues from there. If most members of a draft have lost their
 * disks, the operator must decide: see {@link Bootstrap.attempt}.
 *
 * @module
 */
import { simpleConfiguration } from "../core/configuration.ts";
import { type ConfigurationEntry, idMark, nameOf, type NodeId } from "../core/types.ts";
import type { KnownCluster } from "./known_cluster.ts";
import type { MemberReply, MemberRequest, NodeClient, Refused } from "./protocol.ts";
import type { Random } from "../ports/clock.ts";
import type { Draft, Meta, MetaFile, Round } from "../storage/meta.ts";

/** One node's part in the founding of its cluster. */
export class Bootstrap {
  readonly #cluster: KnownCluster;

  /** The node may already be in a cluster. */
  constructor(cluster: KnownCluster) {
    this.#cluster = cluster;
  }

  /** Step b. `leadsToFounder`: whether this node's own `--peers` lead to the founder that sent the request. */
  async promise({ round, names }: MemberRequest & { kind: "promise" }, leadsToFounder: boolean): Promise<MemberReply> {
    const { names: expected, options: { meta: file, address } } = this.#cluster;
    if (expected.join() !== names.join()) {
      return refused(`its --peers have the names ${expected.join(", ")}, not ${names.join(", ")}`);
    }
    if (!leadsToFounder) return refused(`its --peers do not lead to ${round.founder}`);
    let answer: MemberReply = refused("");
    await file.update((meta) => {
      const obstacle = obstacleTo(meta, round);
      if (obstacle !== null) {
        answer = obstacle;
        return null;
      }
      answer = { kind: "promised", draft: meta.draft, address: address() };
      return { promised: round };
    });
    return answer;
  }

  /** Step d. */
  async hold({ draft }: MemberRequest & { kind: "hold" }): Promise<MemberReply> {
    const { voters } = draft.configuration;
    if (voters.map(nameOf).sort().join() !== this.#cluster.names.join()) {
      return refused(`its --peers have the names ${this.#cluster.names.join(", ")}, which differ from the draft's`);
    }
    let answer: MemberReply = refused("");
    await this.#cluster.options.meta.update((meta) => {
      const obstacle = obstacleTo(meta, draft.round);
      if (obstacle !== null) {
        answer = obstacle;
        return null;
      }
      answer = { kind: "done" };
      return { promised: draft.round, draft };
    });
    return answer;
  }

  /**
   * Steps a to d, on the founder. `others` are all other nodes. Returns the id of the founded cluster, or why there is none
   * yet. Step e follows on each node: {@link enterFounded}.
   */
  async attempt(
    others: readonly NodeClient[],
  ): Promise<{ readonly clusterId: string } | { readonly obstacle: string }> {
    const { id: self, names, options: { meta: file, address, random, version } } = this.#cluster;
    let round: Round = { number: 1, founder: self };
    await file.update(({ promised }) => {
      round = { number: (promised?.number ?? 0) + 1, founder: self };
      return { promised: round };
    });
    const answers = await Promise.all(others.map((node) => requestOrRefusal(node, { kind: "promise", round, names })));
    const drafts = [file.meta.draft];
    const addresses = new Map<NodeId, string>([[self, address()]]);
    for (const [at, answer] of answers.entries()) {
      const id = others[at]?.hello.nodeId ?? "";
      if (answer.kind !== "promised") return await this.#refusedBy(id, answer);
      drafts.push(answer.draft);
      addresses.set(id, answer.address);
    }
    const draft = latest(drafts.filter((one) => one !== null), round) ??
      {
        round,
        clusterId: mintClusterId(random),
        configuration: simpleConfiguration([...addresses.keys()], [], {
          ...{ addresses, formerAddresses: [] },
          version: Math.min(version, ...others.map(({ hello }) => hello.version)),
        }),
      };
    const { voters } = draft.configuration;
    const lost = voters.filter((id) => !addresses.has(id));
    if (2 * lost.length >= voters.length) {
      return {
        obstacle:
          `the cluster was founded before, and ${lost.map(nameOf).join(" and ")} have lost their disks since. If ` +
          `${
            voters.filter((id) => !lost.includes(id)).map(nameOf).join(", ")
          } never served, start all with empty directories`,
      };
    }
    const held = await Promise.all(others.map((node) => requestOrRefusal(node, { kind: "hold", draft })));
    const failed = held.findIndex(({ kind }) => kind !== "done");
    if (failed >= 0) return await this.#refusedBy(others[failed]?.hello.nodeId ?? "", held[failed]);
    const own = await this.hold({ kind: "hold", draft });
    return own.kind === "done" ? { clusterId: draft.clusterId } : { obstacle: "a later attempt is in progress" };
  }

  async #refusedBy(id: NodeId, answer: MemberReply | undefined): Promise<{ readonly obstacle: string }> {
    const refusal = answer?.kind === "refused" ? answer : refused("it sent an unexpected reply");
    // The next round must be later than all promised ones.
    await this.#cluster.options.meta.update(({ promised, memberId }) =>
      refusal.round > (promised?.number ?? 0) ? { promised: { number: refusal.round, founder: memberId } } : null
    );
    return { obstacle: `${nameOf(id)} refuses: ${refusal.reason}` };
  }
}

/**
 * Step e: the directory enters the cluster if its draft contains it, regardless of the node's present flags. Returns whether it
 * is in that cluster now.
 */
export async function enterFounded(file: MetaFile, clusterId: string): Promise<boolean> {
  await file.update(({ memberId, clusterId: current, draft }) => {
    const isNamed = draft?.clusterId === clusterId && draft.configuration.voters.includes(memberId);
    if (!isNamed || current !== "") return null;
    return { clusterId, firstEntry: firstEntryOf(draft), promised: null, draft: null };
  });
  return file.meta.clusterId === clusterId;
}

/** Returns the first entry in the log of each founding member. */
export function firstEntryOf({ configuration }: Draft): ConfigurationEntry {
  return { kind: "configuration", index: 1, term: 1, clusterTimeMs: 0, configuration };
}

function latest(drafts: readonly Draft[], round: Round): Draft | null {
  const [first] = [...drafts].sort((one, other) => compareRounds(other.round, one.round));
  return first === undefined ? null : { ...first, round };
}

function compareRounds(one: Round, other: Round): number {
  return one.number - other.number || (one.founder < other.founder ? -1 : one.founder > other.founder ? 1 : 0);
}

function obstacleTo({ clusterId, promised }: Meta, round: Round): MemberReply | null {
  if (clusterId !== "") return refused(`it is in cluster ${clusterId} already`);
  if (promised === null || compareRounds(round, promised) >= 0) return null;
  return refused("a later attempt is in progress", promised.number);
}

function refused(reason: string, round = 0): Refused {
  return { kind: "refused", reason, round, leader: "" };
}

function requestOrRefusal(node: NodeClient, request: MemberRequest): Promise<MemberReply> {
  return node.request(request).catch((error) => refused(error instanceof Error ? error.message : String(error)));
}

/** Creates the id of a data directory. */
export function mintMemberId(name: string, random: Random): NodeId {
  return `${name}${idMark}${randomText(random)}`;
}

/** Creates the id of a cluster. */
export function mintClusterId(random: Random): string {
  return randomText(random);
}

/** Returns 12 random characters. */
function randomText(random: Random): string {
  const part = (): string => Math.floor(random.next() * 36 ** 6).toString(36).padStart(6, "0");
  return part() + part();
}
