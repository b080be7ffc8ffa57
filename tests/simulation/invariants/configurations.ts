/**
 * Membership: a node uses the latest configuration in its log, committed or not, and never a truncated one (thesis
 * 4.1). A snapshot carries the configuration in effect at its last index (thesis 5). Only voters campaign and lead.
 *
 * These checks find the latest configuration by scanning the log entries. They do not trust the core's own record of
 * it.
 *
 * @module
 */
import type { Configuration, LogIndex, Term } from "../../../raft/core/types.ts";
import type { CommittedLog } from "../checks/committed_log.ts";
import type { NodeView } from "../checks/node_view.ts";
import type { Invariant } from "./invariant.ts";

interface SeenEntry {
  readonly index: LogIndex;
  readonly term: Term;
  readonly configuration: Configuration;
}

/**
 * A node's active configuration is the latest one in its log. A snapshot's configuration is the latest one that was
 * committed up to the snapshot's last index.
 */
export function configurationMatchesLog(committed: CommittedLog): Invariant {
  /** Every configuration entry that any node ever had. */
  const seen: SeenEntry[] = [];
  const checkedSnapshots = new WeakMap<NodeView, LogIndex>();
  const snapshotProblem = (view: NodeView): string | null => {
    const { last, configuration } = view.state.log.snapshot;
    if (checkedSnapshots.get(view) === last.index) return null;
    checkedSnapshots.set(view, last.index);
    let latest: SeenEntry | undefined;
    for (const entry of seen) {
      if (entry.index > last.index || entry.index < (latest?.index ?? 0)) continue;
      if (committed.at(entry.index)?.term === entry.term) latest = entry;
    }
    // The configuration of a snapshot that was just received must also have taken effect.
    if (latest === undefined || textOf(latest.configuration) === textOf(configuration)) return activeProblem(view);
    return `${view.label} has a snapshot at ${last.index} with members ${textOf(configuration)}, but the members ` +
      `in entry ${latest.index} are ${textOf(latest.configuration)}`;
  };
  return {
    name: "configuration-matches-log",
    started: snapshotProblem,
    logChanged(view, removed, added) {
      let isConcerned = removed.length > 0;
      for (const entry of added) {
        if (entry.kind !== "configuration") continue;
        isConcerned = true;
        const { index, term, configuration } = entry;
        if (!seen.some((one) => one.index === index && one.term === term)) seen.push({ index, term, configuration });
      }
      return isConcerned ? activeProblem(view) : null;
    },
    stepped: snapshotProblem,
  };
}

/**
 * A node that starts to campaign or to lead is a voter, or was a voter before a membership change that is not yet
 * committed.
 */
export function candidateIsVoter(): Invariant {
  return {
    name: "candidate-is-voter",
    stepped(view, before) {
      const { id, label, state } = view;
      const { role, log } = state;
      if (role === before.role || (role !== "candidate" && role !== "leader")) return null;
      const possible = configurationsOf(view, log.commitIndex);
      if (possible.some(({ voters, outgoing }) => voters.includes(id) || outgoing.includes(id))) return null;
      return `${label} is ${role} of term ${state.currentTerm}, but is not a voter in ${textOf(possible.at(-1))}`;
    },
  };
}

/** Returns the configuration in effect at `index` and all later configurations, oldest first. */
function configurationsOf(view: NodeView, index: LogIndex): Configuration[] {
  const { snapshot } = view.state.log;
  let configurations = [snapshot.configuration];
  for (const entry of view.configurationsAfter(snapshot.last.index)) {
    if (entry.index <= index) configurations = [entry.configuration];
    else configurations.push(entry.configuration);
  }
  return configurations;
}

function activeProblem(view: NodeView): string | null {
  const { label, state } = view;
  const active = textOf(state.log.configuration);
  const expected = textOf(configurationsOf(view, state.log.last.index).at(-1));
  return active === expected
    ? null
    : `${label} uses members ${active}, but the latest members in its log are ${expected}`;
}

function textOf(configuration: Configuration | undefined): string {
  if (configuration === undefined) return "unknown";
  const { voters, outgoing, learners, nonVoters = [], addresses, formerAddresses } = configuration;
  const members = [voters, outgoing, learners, nonVoters].map((ids) => ids.join(",")).join("|");
  const places = [...addresses].map(([id, address]) => `${id}=${address}`).sort();
  return places.length === 0 ? members : `${members} at ${places.join(",")}, before ${formerAddresses.join(",")}`;
}
