/**
 * The sequences of an operator's steps that the search tries, and their notation:
 * `peers store: lose all, start all, restore n1`. Every sequence ends with an unwritten `start all`.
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

/** After `stop` a port is closed, and after `unplug` it is silent. `obey` starts all nodes, and follows their advice. */
const actions = [...changes, "stop", "unplug", "start", "obey"] as const;

const targets = ["n1", "n2", "n3", "all"] as const;
type Target = typeof targets[number];

export interface Step {
  readonly action: typeof actions[number];
  readonly target: Target;
}

export interface Sequence {
  readonly beginning: Beginning;
  readonly layer: LayerName;
  readonly steps: readonly Step[];
}

export function formatSequence({ beginning, layer, steps }: Sequence): string {
  return `${beginning} ${layer}: ${steps.map(({ action, target }) => `${action} ${target}`).join(", ")}`;
}

export function parseSequence(text: string): Sequence {
  const [beginning, layer, ...words] = text.match(/\w+/g) ?? [];
  const steps: Step[] = [];
  while (words.length > 0) steps.push({ action: oneOf(actions, words.shift()), target: oneOf(targets, words.shift()) });
  return { beginning: oneOf(beginnings, beginning), layer: oneOf(layerNames, layer), steps };
}

function oneOf<Word extends string>(choices: readonly Word[], word: string | undefined): Word {
  const found = choices.find((choice) => choice === word);
  if (found === undefined) throw new RangeError(`Cannot read "${word ?? ""}": write one of ${choices.join(", ")}`);
  return found;
}

const stopAll: Step = { action: "stop", target: "all" };
const startAll: Step = { action: "start", target: "all" };

/** Only n1 can be restored or imported. On `all`, the other directories are emptied, as the guide says. */
function changesOf(beginning: Beginning): Step[] {
  return changes.flatMap((action) => {
    const isForFirst = action === "restore" || action === "import";
    const possible: readonly Target[] = beginning === "single" ? ["n1"] : isForFirst ? ["n1", "all"] : targets;
    return possible.map((target) => ({ action, target }));
  });
}

/** The changed node runs alone, so that it cannot know of the others. */
function startAlone({ target }: Step): Step[] {
  return [stopAll, { action: "start", target: target === "all" ? "n2" : target }];
}

/**
 * Returns every sequence of two changes. After the first, no node starts, or all, or only the changed one. After the
 * second, all start, or the changed one before the others. Each pair of changes runs on both layers, in turns.
 */
export function allPairs(): Sequence[] {
  const sequences: Sequence[] = [];
  for (const beginning of beginnings) {
    for (const first of changesOf(beginning)) {
      for (const second of changesOf(beginning)) {
        // n2 and n3 are alike, so n3 is named only after n2.
        const isMirrorImage = first.target === "n3" || (second.target === "n3" && first.target !== "n2");
        if (isMirrorImage) continue;
        const imports = first.action === "import" || second.action === "import";
        for (const [at, steps] of ordersOf(beginning, first, second).entries()) {
          sequences.push({ beginning, layer: imports || at % 2 === 1 ? "machine" : "store", steps });
        }
      }
    }
  }
  return sequences;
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
    steps.push(random.pick(possible));
    if (random.chance(0.4)) {
      steps.push({ action: random.pick(["stop", "stop", "unplug"]), target: random.pick(targets) });
    }
    for (const target of random.shuffle(targets).slice(0, random.integer(4))) steps.push({ action: "start", target });
    if (random.chance(0.1)) steps.push({ action: "obey", target: "all" });
  }
  return { beginning, layer, steps };
}
