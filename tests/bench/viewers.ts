/**
 * Measures how long many callers of `follow()` ("viewers") block a node's event loop, which delays its heartbeats.
 * Usage: `viewers.ts VIEWERS SEATS`. Both default to 1,000. The replicated state has an array of SEATS objects. Each
 * viewer follows the whole array on the leader, and formats each value as JSON. The goal is that no stall exceeds 20
 * ms.
 *
 * Three nodes share this process, so the longest stall is an upper bound for each of them.
 *
 * @module
 */
import { type ReadonlyState, replicate } from "../../mod.ts";
import { freePorts } from "../support/free_ports.ts";
import { until } from "../support/until.ts";
import { phasesOf } from "./stalls.ts";

const [viewers = 1000, seats = 1000] = Deno.args.map(Number);
const rounds = 3;

const state = () => ({ visits: 0, seats: Array.from({ length: seats }, (_, id) => ({ id, sales: 0 })) });
type State = ReturnType<typeof state>;

const commands = {
  visit: (state: State) => ++state.visits,
  sell: ({ seats: [first] }: State) => first && ++first.sales,
};

const directory = await Deno.makeTempDir({ prefix: "balsa-viewers-" });
const peers = Object.fromEntries(freePorts(3).map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`]));
const nodes = await Promise.all(
  Object.entries(peers).map(([id, listen]) =>
    replicate({ id, listen, peers, dataDir: `${directory}/${id}`, onEvent() {}, state, commands })
  ),
);

async function measure(app: (typeof nodes)[number], isShared: boolean): Promise<void> {
  const label = isShared ? "one selector" : "own selectors";
  const phase = phasesOf(() => app.status().term);
  const reach = (condition: () => boolean) => until("the viewers", condition, { timeoutMs: 600_000 });
  let [runs, values] = [0, 0];
  const newSelector = () => ({ seats }: ReadonlyState<State>) => (runs++, seats);
  const shared = newSelector();
  const follows: AsyncDisposable[] = [];
  async function view(): Promise<void> {
    const follow = app.follow(isShared ? shared : newSelector());
    follows.push(follow);
    for await (const seats of follow) if (JSON.stringify(seats) !== "") values++;
  }
  /**
   * Runs `action` for each viewer, 50 viewers per turn of the event loop. Real viewers come and go with requests, so
   * they do not all arrive in one turn either.
   */
  async function inGroups(action: (at: number) => unknown): Promise<void> {
    for (let at = 0; at < viewers; at++) {
      action(at);
      if (at % 50 === 0) await new Promise((resolve) => setTimeout(resolve));
    }
  }
  await phase(`${label}: join`, () => inGroups(view).then(() => reach(() => values === viewers)));
  await phase(`${label}: ${rounds} unseen changes`, async () => {
    for (let round = 0; round < rounds; round++) {
      runs = 0;
      await app.call.visit();
      await reach(() => runs >= (isShared ? 1 : viewers));
    }
  });
  await phase(`${label}: ${rounds} visible changes`, async () => {
    for (let round = 0; round < rounds; round++) {
      values = 0;
      await app.call.sell();
      await reach(() => values === viewers);
    }
  });
  await phase(`${label}: leave`, () => inGroups((at) => follows[at]?.[Symbol.asyncDispose]()));
}

try {
  await Promise.all(nodes.map((node) => node.call.visit()));
  const app = nodes.find((node) => node.status().role === "leader") ?? nodes[0] as (typeof nodes)[number];
  for (const isShared of [true, false]) await measure(app, isShared);
} finally {
  await Promise.all(nodes.map((node) => node[Symbol.asyncDispose]()));
  await Deno.remove(directory, { recursive: true });
}
