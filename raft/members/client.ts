/**
 * The operator's client for listing and changing the members of a cluster.
 *
 * @module
 */
import { nameOf } from "../core/types.ts";
import { type About, type MemberChange, type MemberReply, NodeClient } from "./protocol.ts";
import { type Clock, realClock, sleep } from "../ports/clock.ts";
import { realNetwork } from "../ports/real_network.ts";
import { expectAddresses, type Network } from "../ports/network.ts";
import type { TlsOptions } from "../ports/tls_files.ts";
import { networkWith } from "../ports/tls_network.ts";
import { anonymousHello } from "../wire/hello.ts";

/** One member of a cluster. */
export interface Member {
  /** The node's name. */
  readonly name: string;
  /** Its address, `HOST:PORT`. */
  readonly address: string;
  /** A learner receives the log, and becomes a voter when it has caught up. */
  readonly role: "voter" | "learner";
  /** Whether it is the leader. */
  readonly isLeader: boolean;
  /** Whether the leader has heard from it within the last election timeout. */
  readonly isHeard: boolean;
  /** Highest index known to be replicated on it. */
  readonly matchIndex: number;
  /** The id of its data directory. */
  readonly id: string;
}

/** The members of a cluster, as known by the leader. */
export interface MemberList {
  /** The cluster's name. */
  readonly clusterName: string;
  /** The id of the cluster. */
  readonly clusterId: string;
  /** Highest committed index. */
  readonly commitIndex: number;
  /** The members. */
  readonly members: readonly Member[];
}

/** Options of a {@link MembersClient}. */
export interface MembersClientOptions {
  /** The network to dial on; the machine's by default. */
  readonly network?: Network;
  /** Certificate files, for a cluster with TLS. */
  readonly tls?: TlsOptions | undefined;
  /** Time; the machine's clock by default. */
  readonly clock?: Clock;
  /** Grants the operator's permissions; see `TokensClient`. */
  readonly token?: string | undefined;
  /** The cluster's name; any by default. */
  readonly clusterName?: string;
  /** Timeout of a call in milliseconds; 60,000 by default. */
  readonly timeoutMs?: number;
  /** Cancels calls. A requested change may still be made. */
  readonly signal?: AbortSignal;
  /** Receives the progress of a change, as text. */
  readonly onProgress?: (text: string) => void;
  /** Receives why a call has to wait, after each failed attempt, as text. */
  readonly onWaiting?: (problem: string) => void;
}

/** A change of members was not made, or no node could be reached. The message says why and what to do. */
export class MembersError extends Error {
  /** The class name, for logs. */
  override readonly name = "MembersError";
  /** "unknown": the change may have been made, or may still be. */
  readonly outcome: "notDone" | "unknown";

  /** Made by a {@link MembersClient}. */
  constructor(message: string, outcome: MembersError["outcome"] = "notDone") {
    super(message);
    this.outcome = outcome;
  }
}

/** Timeout for reaching one node, and the interval for checking a change in progress, in milliseconds. */
const askTimeoutMs = 1_000;
const pollMs = 50;
/** Least interval between two reports on the same step of a change, in milliseconds. */
const remarkMs = 1_000;

/** The steps of a change, in order. It returns to "none" if the leader is lost before it is committed. */
const steps = { none: 0, begun: 1, learner: 2, caughtUp: 3, done: 4 } as const;

/** The progress of a change. */
interface Progress {
  readonly step: typeof steps[keyof typeof steps];
  readonly text: string;
}

/**
 * Lists and changes the members of a running cluster, through any of its nodes.
 *
 * @example A second node joins a cluster of one
 * ```ts
 * import { KvServer, MembersClient } from "@balsa/balsa";
 *
 * const dir = await Deno.makeTempDir();
 * const listen = "127.0.0.1:0";
 * await using n1 = await KvServer.start({ id: "n1", listen, peers: { n1: listen }, dataDir: `${dir}/n1` });
 * await using n2 = await KvServer.start({ id: "n2", listen, join: [n1.address], dataDir: `${dir}/n2` });
 *
 * const members = new MembersClient([n1.address]);
 * await members.add("n2", n2.address);
 * console.log((await members.list()).members.map(({ name, role }) => `${name} ${role}`)); // [ "n1 voter", "n2 voter" ]
 * ```
 */
export class MembersClient {
  readonly #options: MembersClientOptions & { readonly network: Network; readonly clock: Clock };
  /** Addresses to try, the last leader's first. */
  #addresses: readonly string[];

  /** `addresses` are nodes of the cluster, `HOST:PORT`, at least one. The client dials at the first call. */
  constructor(addresses: readonly string[], options: MembersClientOptions = {}) {
    expectAddresses(addresses);
    const { network = realNetwork, clock = realClock, tls } = options;
    this.#addresses = addresses;
    this.#options = { ...options, clock, network: networkWith(tls, network) };
  }

  /** Returns the members, as known by the leader. They include a change that is not committed yet. */
  async list(): Promise<MemberList> {
    return await this.#until("list the members", async (node) => listOf(node, await node.about()));
  }

  /** Adds the new node that runs at `address`. Resolves when it is a voter in a committed configuration. */
  async add(name: string, address: string): Promise<void> {
    await this.#change({ action: "add", name, address });
  }

  /** Removes a member. Resolves when the change is committed. */
  async remove(name: string): Promise<void> {
    await this.#change({ action: "remove", name, address: "" });
  }

  /**
   * Changes a member's address. The node there has the member's directory, or an empty one, which then replaces the member.
   * Resolves when it is a voter in a committed configuration.
   */
  async move(name: string, address: string): Promise<void> {
    await this.#change({ action: "move", name, address });
  }

  /** Transfers leadership to a member, by default to any other voter. */
  async lead(name = ""): Promise<void> {
    const attempt = `transfer leadership${name === "" ? "" : ` to ${name}`}`;
    await this.#until(attempt, async (node) => {
      const answer = await node.request({ kind: "change", change: { action: "lead", name, address: "" } });
      if (answer.kind !== "done") throw errorOf(attempt, answer);
      return true;
    });
  }

  async #change(change: MemberChange): Promise<void> {
    const attempt = `${change.action} ${change.name}`;
    const tell = this.#teller();
    let mayHaveBegun = false;
    await this.#until(attempt, async (node) => {
      const progress = await progressAt(node, change);
      if (mayHaveBegun && progress.step !== steps.none) {
        tell(progress);
        return progress.step === steps.done ? true : null;
      }
      // A change that was not committed is lost with its leader. Then request it from the next one, too.
      const mayHaveBegunBefore = mayHaveBegun;
      mayHaveBegun = true;
      const answer = await node.request({ kind: "change", change });
      if (answer.kind === "done") return null;
      mayHaveBegun = mayHaveBegunBefore;
      // It was made between the two requests.
      if (mayHaveBegun && (await progressAt(node, change)).step !== steps.none) return null;
      // An earlier leader may have appended it, and a later one may still commit that entry.
      throw errorOf(attempt, answer, mayHaveBegun ? "unknown" : "notDone");
    }, () => mayHaveBegun);
  }

  /** Returns a function that reports progress: each new step at once, and within a step at most every {@link remarkMs}. */
  #teller(): (progress: Progress) => void {
    const { clock, onProgress } = this.#options;
    // Report the first step only if no other follows.
    let told: Progress = { step: steps.begun, text: "" };
    let toldMs = clock.monotonicMs();
    return (progress) => {
      const isDue = progress.text !== told.text && clock.monotonicMs() - toldMs >= remarkMs;
      if (progress.step <= told.step && !isDue) return;
      told = progress;
      toldMs = clock.monotonicMs();
      onProgress?.(progress.text);
    };
  }

  /** Finds the leader through any node and calls `act`, until it returns a result or the time is up. */
  async #until<Result>(
    attempt: string,
    act: (leader: NodeClient) => Promise<Result | null>,
    mayHaveBegun = () => false,
  ): Promise<Result> {
    const { clock, timeoutMs = 60_000, signal, onWaiting } = this.#options;
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    let problem = "no answer yet";
    for (;;) {
      try {
        using leader = await this.#leader();
        const result = await act(leader);
        if (result !== null) return result;
        problem = "it is still in progress";
      } catch (error) {
        if (error instanceof MembersError) throw error;
        problem = error instanceof Error ? error.message : String(error);
        onWaiting?.(problem);
      }
      if (clock.monotonicMs() >= deadlineMs) {
        const outcome = mayHaveBegun() ? "unknown" : "notDone";
        throw new MembersError(`Cannot ${attempt} within ${timeoutMs / 1000} s: ${problem}`, outcome);
      }
      await sleep(clock, pollMs, signal);
    }
  }

  async #leader(): Promise<NodeClient> {
    const { network, clock, clusterName = "", token } = this.#options;
    const hello = { ...anonymousHello, role: "member", clusterName, token } as const;
    const problems: string[] = [];
    const queue = [...this.#addresses];
    const asked = new Set<string>();
    for (let address = queue.shift(); address !== undefined; address = queue.shift()) {
      if (asked.has(address)) continue;
      asked.add(address);
      const node = await NodeClient.dial(address, { network, clock, hello, timeoutMs: askTimeoutMs });
      if (!(node instanceof NodeClient)) {
        problems.push(node.reason);
        continue;
      }
      const about = await node.about().catch(() => null);
      if (about !== null && about.leader === node.hello.nodeId) {
        // The leader's addresses stay valid longer than those given by the caller.
        const known = about.configuration?.addresses.values() ?? [];
        this.#addresses = [...new Set([address, ...known, ...this.#addresses])];
        return node;
      }
      node[Symbol.dispose]();
      const known = about?.configuration?.addresses ?? new Map<string, string>();
      const next = known.get(about?.leader ?? "");
      if (next !== undefined) queue.unshift(next);
      else {
        // Other members may know a leader.
        queue.push(...known.values());
        problems.push(`${address} ${describeLost(about, node.hello.clusterId)}`);
      }
    }
    throw new Error(problems.join("; "));
  }
}

/** Describes why a node does not know the leader. */
function describeLost(about: About | null, clusterId: string): string {
  if (about === null) return "does not answer";
  const waiting = about.waiting === "" ? "" : ` (${about.waiting})`;
  return `${clusterId === "" ? "is in no cluster yet" : "follows no leader"}${waiting}`;
}

function listOf(node: NodeClient, about: About): MemberList {
  const { clusterName, clusterId, nodeId } = node.hello;
  const { configuration, commitIndex, progress } = about;
  if (configuration === null) throw new Error(about.waiting);
  const members = [...configuration.addresses].map(([id, address]): Member => {
    const known = progress.find((one) => one.id === id);
    const isLeader = id === nodeId;
    return {
      name: nameOf(id),
      address,
      id,
      isLeader,
      role: configuration.voters.includes(id) ? "voter" : "learner",
      isHeard: isLeader || known?.isHeard === true,
      matchIndex: isLeader ? commitIndex : known?.matchIndex ?? 0,
    };
  });
  return { clusterName, clusterId, commitIndex, members };
}

/** Returns why a change was not started: a {@link MembersError} if a retry does not help. */
function errorOf(attempt: string, answer: MemberReply, outcome: MembersError["outcome"] = "notDone"): Error {
  if (answer.kind === "refused" && answer.leader === "") {
    return new MembersError(`Cannot ${attempt}: ${answer.reason}`, outcome);
  }
  return new Error(answer.kind === "refused" || answer.kind === "busy" ? answer.reason : `it replied "${answer.kind}"`);
}

/** Asks the leader how far a change is. */
async function progressAt(leader: NodeClient, change: MemberChange): Promise<Progress> {
  const about = await leader.about();
  if (about.leader !== leader.hello.nodeId) throw new Error(`${nameOf(leader.hello.nodeId)} no longer leads`);
  const progress = progressOf(change, listOf(leader, about));
  // The leader's latest configuration is lost with it unless it is committed.
  return progress.step === steps.done && about.waiting !== "" ? { step: steps.begun, text: about.waiting } : progress;
}

function progressOf({ action, name, address }: MemberChange, { members, commitIndex }: MemberList): Progress {
  const own = members.filter((member) => member.name === name);
  const voters = members.filter(({ role }) => role === "voter").length;
  const quorum = voters === 1
    ? "1 voter decides alone"
    : `${voters} voters, of which ${Math.floor(voters / 2) + 1} must agree`;
  if (action === "remove") {
    if (own.length > 0) return { step: steps.none, text: "" };
    return { step: steps.done, text: `${name} has left: ${quorum}` };
  }
  const there = own.find((member) => member.address === address);
  if (there === undefined) return { step: steps.none, text: "" };
  if (there.role === "voter" && own.length === 1) return { step: steps.done, text: `${name} votes: ${quorum}` };
  if (!there.isHeard) return { step: steps.begun, text: `${name} does not answer at ${address}` };
  if (there.matchIndex >= commitIndex) return { step: steps.caughtUp, text: `${name} has caught up` };
  return { step: steps.learner, text: `${name} is a learner: it has ${there.matchIndex} of ${commitIndex} entries` };
}
