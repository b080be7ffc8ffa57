/**
 * The sequences of an operator's steps that the search tries, and their notation:
 * `peers store: lose all, start all, restore n3 as n1`. Every sequence ends with an unwritten `start all`.
 *
 * @module
 */
import { SeededRandom } from "../../../raft/testing/mod.ts";

/** A single node; one that has grown to three, with its settings unchanged; three with `--peers`. */
const beginnings = ["single", "grown", "peers"] as const;
export type Beginning = typeof beginnings[number];

/** `KvServer` and `ReplicatedStateMachine`. Only the latter can import. */
const layerNames = ["store", "machine"] as const;
export type LayerName = typeof layerNames[number];

/** What can be done to a data directory; see `directory_changes.ts`. A change first stops its nodes. */
const changes = ["lose", "damage", "revert", "restore", "import", "recover", "adopt"] as const;
export type Change = typeof changes[number];

/**
 * `stop` kills a node, and `close` stops it gracefully. After both its port is closed, and after `unplug` it is silent.
 * `obey` starts all nodes, and follows their advice.
 */
const actions = [...changes, "stop", "close", "unplug", "start", "obey"] as const;

const names = ["n1", "n2", "n3"] as const;
const targets = [...names, "all"] as const;
type Target = typeof targets[number];

export interface Step {
  readonly action: typeof actions[number];
  readonly target: Target;
  /** The name of a restored node, if it is not that of its machine. */
  readonly alias?: typeof names[number];
}

export interface Sequence {
  readonly beginning: Beginning;
  readonly layer: LayerName;
  readonly steps: readonly Step[];
}

export function formatStep({ action, target, alias }: Step): string {
  return alias === undefined ? `${action} ${target}` : `${action} ${target} as ${alias}`;
}

export function formatSequence({ beginning, layer, steps }: Sequence): string {
  return `${beginning} ${layer}: ${steps.map(formatStep).join(", ")}`;
}

export function parseSequence(text: string): Sequence {
  const [beginning, layer, ...words] = text.match(/\w+/g) ?? [];
  const steps: Step[] = [];
  while (words.length > 0) {
    const step = { action: oneOf(actions, words.shift()), target: oneOf(targets, words.shift()) };
    const [as, alias] = words[0] === "as" ? words.splice(0, 2) : [];
    steps.push(as === undefined ? step : { ...step, alias: oneOf(names, alias) });
  }
  return { beginning: oneOf(beginnings, beginning), layer: oneOf(layerNames, layer), steps };
}

function oneOf<Word extends string>(choices: readonly Word[], word: string | undefined): Word {
  const found = choices.find((choice) => choice === word);
  if (found === undefined) throw new RangeError(`Cannot read "${word ?? ""}": write one of ${choices.join(", ")}`);
  return found;
}

const stopAll: Step = { action: "stop", target: "all" };
const startAll: Step = { action: "start", target: "all" };

/** Only n1 imports. A restore or an import on `all` is one on n1 that empties the others, as the guide says. */
function changesOf(beginning: Beginning): Step[] {
  if (beginning === "single") return changes.map((action) => ({ action, target: "n1" }));
  const plain = changes.flatMap((action) => {
    const possible: readonly Target[] = action === "import" ? ["n1", "all"] : targets;
    return possible.map((target) => ({ action, target }));
  });
  const renaming = names.flatMap((target) =>
    names.filter((alias) => alias !== target).map((alias): Step => ({ action: "restore", target, alias }))
  );
  return [...plain, ...renaming];
}

/** The changed node runs alone, so that it cannot know of the others. */
function startAlone({ target }: Step): Step[] {
  return [stopAll, { action: "start", target: target === "all" ? "n2" : target }];
}

/**
 * Returns every sequence of two changes. After the first, no node starts, or all, or only the changed one. After the
 * second, all start, or the changed one before the others. Each pair of changes runs on both layers, in turns. About
 * half of the sequences stop their nodes gracefully. `maxOrders` keeps only that many of each pair's six orders.
 */
export function allPairs(maxOrders: number = Infinity): Sequence[] {
  return beginnings.flatMap((beginning) => {
    const possible = changesOf(beginning);
    return possible.flatMap((first) =>
      possible.filter((second) => !isMirrorImage([first, second]))
        .flatMap((second) => sequencesOf(beginning, first, second).slice(0, maxOrders))
    );
  });
}

/** n2 and n3 are alike, so n3 is named only after n2. */
function isMirrorImage(steps: readonly Step[]): boolean {
  return steps.flatMap(({ target, alias }) => [target, alias]).find((name) => name === "n2" || name === "n3") === "n3";
}

/** Returns the sequences of one pair, always shuffled in the same way. */
function sequencesOf(beginning: Beginning, first: Step, second: Step): Sequence[] {
  const random = new SeededRandom(`${beginning} ${formatStep(first)} ${formatStep(second)}`);
  const imports = first.action === "import" || second.action === "import";
  return random.shuffle(ordersOf(beginning, first, second)).map((steps, at) => ({
    beginning,
    layer: imports || at % 2 === 1 ? "machine" : "store",
    steps: random.chance(0.5) ? steps.flatMap(gracefully) : steps,
  }));
}

/** Closes the nodes that a step would kill. */
function gracefully(step: Step): Step[] {
  if (step.action === "start") return [step];
  const close: Step = { action: "close", target: step.target };
  return step.action === "stop" ? [close] : [close, step];
}

function ordersOf(beginning: Beginning, first: Step, second: Step): Step[][] {
  if (beginning === "single") return [[first, second], [first, startAll, second]];
  const middles = [[], [startAll], startAlone(first)];
  return [[], startAlone(second)].flatMap((end) => middles.map((middle) => [first, ...middle, second, ...end]));
}

/** Returns a sequence of three to five changes, with any stops and starts between them. */
export function randomSequence(seed: number): Sequence {
  const random = new SeededRandom(`operator steps ${seed}`);
  const beginning = random.chance(0.05) ? "single" : random.pick(["grown", "peers"] as const);
  const layer = random.pick(layerNames);
  const possible = changesOf(beginning).filter(({ action }) => action !== "import" || layer === "machine");
  const steps: Step[] = [];
  for (let count = 3 + random.integer(3); count > 0; count--) {
    const change = random.pick(possible);
    steps.push(...random.chance(0.5) ? gracefully(change) : [change]);
    if (random.chance(0.4)) {
      steps.push({ action: random.pick(["stop", "close", "unplug"]), target: random.pick(targets) });
    }
    for (const target of random.shuffle(targets).slice(0, random.integer(4))) steps.push({ action: "start", target });
    if (random.chance(0.1)) steps.push({ action: "obey", target: "all" });
  }
  return { beginning, layer, steps };
}
