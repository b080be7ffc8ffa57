/**
 * Shows what a call is waiting for. On a terminal, the notice is a temporary line. Without a terminal, a line is
 * written to standard error whenever the call starts to wait for something else. For example, a call may wait first
 * for an unreachable server and then for an election.
 *
 * @module
 */
import type { ClientWaiting, GroupWait } from "../../kv/internal.ts";
import type { Output } from "./output.ts";
import { clip, findLeader, palette, type ReachableServer, type ServerReport, waitingText } from "./render.ts";

/** The reason why a call is waiting. */
interface WaitCause {
  /** The category of the cause. Causes that differ only in details have the same kind. */
  readonly kind: string;
  /** A sentence without a full stop. */
  readonly text: string;
}

/**
 * Returns what a Clerk (Balsa's client) is waiting for. `state` is the Clerk's own view, and `reports` holds the status
 * of each server.
 */
export function describeWaiting(state: ClientWaiting, reports: readonly ServerReport[]): WaitCause {
  const up = reports.filter((report) => report.kind === "up");
  const down = reports.filter((report) => report.kind === "down");
  if (up.length === 0) {
    const reasons = [...new Set(down.map((report) => report.reason))].join("; ");
    const addresses = reports.map((report) => report.address).join(", ");
    return { kind: "silence", text: `Waiting for a server: ${addresses} cannot be reached (${reasons})` };
  }
  if (findLeader(reports) !== null) return { kind: state.reason, text: describeReason(state) };
  const [waiting] = up.map((report) => report.waiting);
  if (waiting !== undefined && up.every((report) => report.waiting !== "")) return { kind: "waiting", text: waiting };
  // If a server follows a leader, the cluster has a majority, however few of its nodes this client reaches.
  if (up.some((report) => report.state === "running" && report.leader !== null)) {
    if (state.reason !== "unreachable") return { kind: state.reason, text: describeReason(state) };
    return { kind: "unreachable", text: `Waiting for the leader: ${state.detail}` };
  }
  // A node that is still bootstrapping reports no peers. The cluster has at least as many members as there are nodes
  // that answered.
  const voting = up.filter(({ isNonVoter }) => !isNonVoter).length;
  const sizes = up.map((report) => [report, ...report.peers].filter(({ isNonVoter }) => !isNonVoter).length);
  const members = Math.max(voting, ...sizes);
  const hasNonVoters = up.some((report) => [report, ...report.peers].some(({ isNonVoter }) => isNonVoter));
  const majority = Math.floor(members / 2) + 1;
  const answering = `${voting} of ${members} ${hasNonVoters ? "voters" : "nodes"} ${
    voting === 1 ? "answers" : "answer"
  }`;
  if (voting >= majority) {
    return { kind: "election", text: `Waiting for a leader: ${answering}, none is leader yet` };
  }
  const connected = Math.max(...up.map(connectedVoters));
  if (connected >= majority) {
    return {
      kind: "election",
      text: `Waiting for a leader: ${connected} of ${members} voters are connected, none is leader yet`,
    };
  }
  const missing = down.length === 0 ? "" : `; not reachable: ${down.map((report) => report.address).join(", ")}`;
  return { kind: "minority", text: `Waiting for a leader: ${answering}, ${majority} are needed${missing}` };
}

/** Counts the voters among a server and the peers that it is connected to. */
function connectedVoters(server: ReachableServer): number {
  return [server, ...server.peers.filter(({ connected }) => connected)].filter(({ isNonVoter }) => !isNonVoter).length;
}

/** Describes the wait using only the client's own state. The result begins with "Waiting". */
export function describeReason({ reason, server, detail }: ClientWaiting): string {
  const more = detail === "" ? "" : ` (${detail})`;
  switch (reason) {
    case "connecting":
      return `Waiting for a connection to ${server}${more}`;
    case "unreachable":
      return `Waiting for a server: ${server} cannot be reached${more}`;
    case "noLeader":
      return `Waiting for the leader: ${server} is not the leader${more}`;
    case "noReply":
      return `Waiting for an answer from ${server}${more}`;
    case "overloaded":
      return `Waiting: ${server} is overloaded${more}`;
    case "diskFull":
      return `Waiting for free space: the disk of ${server} is full${more}`;
    case "unavailable":
      return `Waiting: ${server} cannot serve the call now${more}`;
  }
}

/** Describes the wait for shards that are moving. */
export function describeTransfers(waits: readonly GroupWait[]): WaitCause {
  // A terminal shows every progress update, but a file or a pipe gets a new line only when `kind` changes. `kind`
  // omits the byte counts, because they change with every update.
  const kind = waits.map((wait) => `${wait.group} ${wait.for} ${wait.reason}`).join();
  return { kind, text: waitingText(waits).replaceAll("\n", "; ") };
}

/** The notice about a waiting call. */
export class WaitingNotice {
  readonly #output: Output;
  readonly #waitsForever: boolean;
  #cause: WaitCause | null = null;
  #isShown = false;

  /** `output` receives the notice. `waitsForever` means that calls have no timeout. */
  constructor(output: Output, { waitsForever = false }: { readonly waitsForever?: boolean } = {}) {
    this.#waitsForever = waitsForever;
    this.#output = output;
  }

  /** What the call in flight is waiting for, or null. */
  get cause(): WaitCause | null {
    return this.#cause;
  }

  /** Shows that the call in flight has been waiting for `waitedMs`. */
  show(cause: WaitCause, waitedMs: number): void {
    const hasChanged = cause.kind !== this.#cause?.kind;
    this.#cause = cause;
    if (this.#output.isTerminal) {
      // Only the current line can be cleared, so the notice is clipped to keep it from wrapping.
      const text = `${Math.round(waitedMs / 1000)} s (Ctrl-C cancels): ${cause.text}`;
      const notice = clip(text, this.#output.columns - 1);
      // Replace the previous notice: carriage return, then clear to the end of the line.
      this.#output.control(`\r\x1b[K${palette(this.#output.colors).faint(notice)}`);
      this.#isShown = true;
    } else if (hasChanged) {
      this.#output.note(this.#waitsForever ? `${cause.text}; to limit the wait, use --timeout` : cause.text);
    }
  }

  /** Removes the notice when the call ends. */
  clear(): void {
    this.#cause = null;
    if (!this.#isShown) return;
    this.#isShown = false;
    this.#output.control("\r\x1b[K");
  }
}
