/** Tests of the explorer itself, above all that it loses no state. `scenarios_long_test.ts` runs the scenarios. */
import { assert, assertEquals, assertNotEquals, assertStringIncludes } from "@std/assert";
import { catalogue } from "../simulation/mutants/catalogue.ts";
import { exploreMutant, loadMutatedCore } from "../simulation/mutants/exploration.ts";
import { slow } from "../support/slow.ts";
import { Cluster } from "./cluster.ts";
import { loadCore } from "./core_copy.ts";
import { explore } from "./explore.ts";
import { copyOf, identityOf, ignoredFields } from "./identity.ts";
import { Network } from "./network.ts";
import { NodeModel } from "./node.ts";
import { describeResult } from "./report.ts";
import { largerScenarioOf, scenarioNames, scenarioOf } from "./scenarios.ts";
import { search } from "./search.ts";
import { situations } from "./situations.ts";
import { firstMessageSlot, noMessage } from "./state.ts";
import { StateSet } from "./state_set.ts";
import { Symmetry } from "./symmetry.ts";

const core = await loadCore();

/** Returns a scenario with one election and nothing to reach. */
function small(name, changes = {}) {
  return { ...scenarioOf(name), terms: 1, mustReach: [], ...changes };
}

function mutated(name) {
  return loadMutatedCore(catalogue.find((mutant) => mutant.name === name));
}

/** Returns a sole voter that has elected itself. */
function leader() {
  const model = new NodeModel(core, small("grow"));
  return model.run(model.initial("a"), { type: "campaign" }).after;
}

slow.test("explorer: a scenario that misses one of its situations does not pass", () => {
  const result = explore(core, small("logs", { mustReach: ["a leader is elected", "a log is truncated"] }));
  assertEquals([result.kind, result.missed], ["vacuous", ["a log is truncated"]]);
});

Deno.test("explorer: a search that gives up does not pass", () => {
  assertEquals(explore(core, small("logs"), { maxStates: 10 }).kind, "unfinished");
});

Deno.test("explorer: some scenario must reach each situation", () => {
  const required = scenarioNames.flatMap((name) => scenarioOf(name).mustReach);
  assertEquals(Object.keys(situations).filter((situation) => !required.includes(situation)), []);
});

Deno.test("explorer: a feature that only the larger bounds have must show there", () => {
  assert(!scenarioOf("logs").mustReach.includes("a leader crashes"));
  assert(largerScenarioOf("logs").mustReach.includes("a leader crashes"));
});

slow.test("explorer: without features, no situation occurs that needs one, or needs another term", () => {
  const all = Object.keys(situations);
  const reachedIn = (terms) => {
    const { missed } = explore(core, small("logs", { terms, features: [], mustReach: all }));
    return new Set(all).difference(new Set(missed));
  };
  const inOneTerm = [
    "a vote is refused",
    "a leader is elected",
    "a follower rejects entries",
    "an entry arrives twice",
  ];
  const inTwoTerms = [
    "a leader hears from its successor",
    "a message of an earlier term arrives",
    "a log is truncated",
    "a second leader commits",
    "a majority has an entry of an earlier term, and the leader does not commit it",
  ];
  assertEquals(reachedIn(1), new Set(inOneTerm));
  assertEquals(reachedIn(2), new Set([...inOneTerm, ...inTwoTerms]));
});

slow.test("explorer: with one message in flight, none overtakes another", () => {
  const result = explore(core, { ...scenarioOf("reordering"), inFlight: 1 });
  assertEquals(result.missed, ["an entry arrives after a later one of the same leader"]);
});

// The invariants overlap, so one of them could stop working and every mutant would still be caught.
slow.test("explorer: each invariant is the first to catch some mutant", async () => {
  const expected = {
    "quorum-off-by-one": "election-safety",
    "own-vote-counted-before-durable": "election-safety",
    "snapshot-trusted-by-length": "commit-agreement",
    "change-without-joint-consensus": "leader-completeness",
    "read-before-the-no-op": "linearizable-read",
    "configuration-kept-at-truncation": "configuration-matches-log",
    "non-voter-campaigns": "candidate-is-voter",
    "durable-index-kept-at-truncation": "durable-log",
    "append-acknowledged-before-durable": "durable-log",
    "second-vote-in-a-term": "core-invariants",
    "leader-gives-in": "core-invariants",
  };
  const found = {};
  for (const mutant of catalogue.filter(({ name }) => name in expected)) {
    found[mutant.name] = (await exploreMutant(mutant))?.verdict.invariant;
  }
  assertEquals(found, expected);
});

Deno.test("explorer: a new field of the core is part of a state's identity, whatever its name", () => {
  const node = leader();
  const changed = copyOf(node);
  assertEquals(identityOf(changed), identityOf(node));
  changed.raft.state.leadership.progress.get("b").config = 1;
  assertNotEquals(identityOf(changed), identityOf(node));
});

Deno.test("explorer: each ignored field exists", () => {
  const fields = new Set();
  copyOf(leader(), (part) => {
    for (const name of Object.keys(part ?? {})) fields.add(`${part.constructor.name}.${name}`);
  });
  assertEquals(Object.keys(ignoredFields).filter((field) => !fields.has(field)), []);
});

slow.test("explorer: two nodes that differ only in ignored fields react alike to every event", () => {
  const scenario = small("transfer", { features: ["transfers", "snapshots"] });
  const everyField = (node) => JSON.stringify(node, (_, part) => part instanceof Map ? [...part].sort() : part);
  const variants = new Map();
  const cluster = new Cluster(core, scenario, ({ after }) => variants.set(everyField(after), after));
  const symmetry = new Symmetry(cluster, scenario);
  search(cluster, (state) => symmetry.representativeOf(state), Infinity);
  const model = new NodeModel(core, scenario);
  const messages = Array.from({ length: cluster.messages.size }, (_, position) => cluster.messages.at(position + 1));
  const reaction = (node, event) => {
    const step = model.run(node, event);
    return identityOf(step && [step.after, new Set(step.sent), step.error]);
  };
  let compared = 0;
  for (const variant of variants.values()) {
    const explored = cluster.nodes.at(cluster.nodes.numberOf(variant));
    if (everyField(explored) === everyField(variant)) continue;
    const arrivals = messages.filter(({ to }) => to === variant.id).map((message) => ({ type: "receive", message }));
    for (const event of [...model.eventsOf(variant), ...arrivals]) {
      assertEquals(reaction(variant, event), reaction(explored, event));
    }
    compared += 1;
  }
  assert(compared > 0);
});

Deno.test("explorer: the network tries each choice of the messages that stay in flight", () => {
  const outcomes = (features, inFlight, delivered, sent) => {
    const state = Int32Array.of(...new Array(firstMessageSlot).fill(1), ...inFlight);
    const found = [];
    new Network({ features }).forEachOutcome(state, delivered, sent, () => {
      found.push([...state.slice(firstMessageSlot)]);
    });
    return found;
  };
  assertEquals(outcomes([], [3, 5], noMessage, [4, 3]), [[3, 4], [3, 5], [4, 5]]);
  assertEquals(outcomes([], [3, 5], 5, []), [[noMessage, 3]]);
  assertEquals(outcomes([], [3, 5], 5, [2]), [[2, 3]]);
  assertEquals(outcomes(["duplicates"], [3, 5], 5, [2]), [[2, 3], [2, 5], [3, 5]]);
});

Deno.test("explorer: the set of states keeps each state once, and its path, while it grows", () => {
  const set = new StateSet(2);
  const states = Array.from({ length: 5000 }, (_, number) => Int32Array.of(number % 70, Math.floor(number / 70)));
  assert(states.every((state, number) => set.add(state, Math.floor(number / 100))));
  assert(states.every((state) => !set.add(state, 0)));
  assertEquals(set.pathTo(999), [states[9], states[999]]);
});

slow.test("explorer: a violation is reported with its shortest trace", async () => {
  const result = explore(await mutated("vote-told-before-durable"), scenarioOf("votes"));
  const lines = describeResult(result).split("\n");
  assertEquals(result.trace.length, 9);
  assertEquals(
    [lines[1], lines[5], lines.at(-1)],
    [
      "  1. a campaigns. It is candidate in term 2 and starts a write.",
      "  5. c crashes and restarts. It is follower in term 1.",
      "Now a and b have both led term 2.",
    ],
  );
});

slow.test("explorer: what the core throws is a violation", async () => {
  const throwing = await loadCore((_, text) => text.replace('this.role = "leader";', 'invariant(false, "planted");'));
  const result = explore(throwing, small("logs"));
  assertStringIncludes(describeResult(result), 'Now the core of a throws "Invariant broken: planted".');
});

slow.test("explorer: a second write in flight is a violation", async () => {
  const hasty = await loadCore((_, text) =>
    text.replace("const persist = this.#inFlight === null", "const persist = true")
  );
  assertStringIncludes(describeResult(explore(hasty, small("disks"))), "Cannot start a write: another is in flight");
});

const smallScenarios = {
  "slow disks": small("disks"),
  "two messages in flight": small("logs", { inFlight: 2, features: [] }),
  "reads": small("reads"),
  "snapshots": small("snapshots"),
  "transfers": small("transfer"),
  "a change of voters": small("grow"),
};

for (const [name, scenario] of Object.entries(smallScenarios)) {
  slow.test(`explorer: symmetry keeps exactly one renaming of each state, with ${name}`, () => {
    const cluster = new Cluster(core, scenario);
    const symmetry = new Symmetry(cluster, scenario);
    const representatives = new StateSet(cluster.initial.length);
    const unreduced = (state) => {
      representatives.add(symmetry.representativeOf(state), 0);
      return state;
    };
    const all = search(cluster, unreduced, Infinity);
    const reduced = explore(core, scenario);
    assertEquals([all.kind, reduced.kind], ["safe", "safe"]);
    assertEquals(reduced.states, representatives.size);
    assert(reduced.states < all.states && all.states <= 6 * reduced.states, `${reduced.states} of ${all.states}`);
  });
}

slow.test("explorer: without symmetry, a mutant breaks the same invariant after as many steps", async () => {
  const cases = { "vote-forgotten-at-restart": "votes", "change-without-joint-consensus": "shrink" };
  for (const [mutant, name] of Object.entries(cases)) {
    const broken = await mutated(mutant);
    const [reduced, all] = [true, false].map((symmetry) => explore(broken, scenarioOf(name), { symmetry }));
    assertEquals([all.violation.invariant, all.trace.length], [reduced.violation.invariant, reduced.trace.length]);
  }
});
