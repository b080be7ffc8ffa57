/**
 * A cluster whose nodes change their release one by one, while the clients of two releases write and contend for a
 * lock. The nodes and those clients are real processes.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { Clerk, type KvStatus, MembersClient, MembersError } from "../../../mod.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { until } from "../../support/until.ts";
import { ClientProcess, clientProgram, denoRun } from "./client_process.ts";
import { StreamedText } from "./streamed_text.ts";
import { WatchedQueue } from "./watched_queue.ts";

const timeoutMs = 30_000;

/** The URL of this code's `mod.ts`. */
export const now: string = new URL("../../../mod.ts", import.meta.url).href;

/** How a node runs. */
export interface Deployment {
  /** The URL of a release's `mod.ts`, or of its bundle. */
  readonly release: string;
  /** Statements that run before the node starts, and may change `options`. */
  readonly setup?: string;
}

/** The program of a node. Arguments: `ID PEERS DIRECTORY`. */
const nodeProgram = ({ release, setup = "" }: Deployment): string => `
import { KvServer } from "${release}";
const [id, peersText, dataDir] = Deno.args;
const peers = JSON.parse(peersText);
const options = { id, listen: peers[id], peers, dataDir, maxRaftState: 200_000 };
${setup}
const server = await KvServer.start(options);
Deno.addSignalListener("SIGTERM", async () => {
  await server[Symbol.asyncDispose]();
  Deno.exit(0);
});
`;

/** Three nodes, and their load. */
export class RollingUpgrade implements AsyncDisposable {
  readonly #stack = new AsyncDisposableStack();
  readonly nodes: ProcessCluster = this.#stack.use(new ProcessCluster());
  readonly clerk: Clerk = this.#stack.use(new Clerk(this.nodes.addresses, { timeoutMs }));
  readonly #clients: ClientProcess[] = [];
  #jobs: WatchedQueue | null = null;
  #text: StreamedText | null = null;

  /** Starts all nodes, and waits until they are ready. */
  async startAll(deployment: Deployment): Promise<void> {
    for (const id of this.nodes.ids) this.#start(id, deployment);
    for (const id of this.nodes.ids) await this.#untilReady(id);
  }

  /** Starts a client process of `earlier`, and one of this code. */
  async startClients(earlier: string): Promise<void> {
    const { directory, addresses } = this.nodes;
    const programs = { earlier: clientProgram(earlier), now: clientProgram(now) };
    for (const [name, program] of Object.entries(programs)) {
      const path = `${directory}/${name}_clients.ts`;
      await Deno.writeTextFile(path, program);
      this.#clients.push(this.#stack.use(new ClientProcess(path, name, addresses, `${directory}/holder`)));
    }
    await this.untilProgress();
  }

  /** Adds a queue, watches and an event stream to the load, with clients of `earlier` and of this code. */
  async startStreams(earlier: string): Promise<void> {
    const { Clerk: EarlierClerk } = await import(earlier);
    this.#jobs = this.#stack.use(new WatchedQueue(this.nodes.addresses, EarlierClerk));
    this.#text = this.#stack.use(new StreamedText(this.nodes.addresses, EarlierClerk));
    await this.untilProgress();
  }

  /** Restarts these nodes one by one, and lets the load run after each. */
  async deploy(deployment: Deployment, ...ids: string[]): Promise<void> {
    for (const id of ids) {
      await this.nodes.stop(id);
      this.#start(id, deployment);
      await this.#untilReady(id);
      await this.untilProgress();
    }
  }

  async lead(id: string): Promise<void> {
    const members = new MembersClient(this.nodes.addresses);
    await until(`${id} to lead`, async () => {
      // A transfer is refused while the node is behind.
      await members.lead(id).catch((error) => assert(error instanceof MembersError, String(error)));
      return (await this.nodes.status(id))?.role === "leader";
    }, { timeoutMs });
  }

  /** Waits until the status of every node meets a condition, and returns the statuses. */
  async untilAll(what: string, condition: (status: KvStatus) => boolean): Promise<KvStatus[]> {
    let found: KvStatus[] = [];
    await until(what, async () => {
      found = (await Promise.all(this.nodes.ids.map((id) => this.nodes.status(id)))).filter((one) => one !== null);
      return found.length === this.nodes.ids.length && found.every(condition);
    }, { timeoutMs, intervalMs: 50 });
    return found;
  }

  statuses(): Promise<KvStatus[]> {
    return this.untilAll("all nodes to answer", () => true);
  }

  /** Waits until each part of the load has advanced, and the nodes agree on their state. Throws if a call has failed. */
  async untilProgress(): Promise<void> {
    const before = this.#clients.map(({ progress }) => progress.calls);
    const turnsOf = (): number => this.#clients.reduce((sum, { progress }) => sum + progress.turns, 0);
    const turnsBefore = turnsOf();
    await until("the clients to make progress", () => {
      for (const { progress: { problem } } of this.#clients) assertEquals(problem, undefined);
      return turnsOf() > turnsBefore + 3 &&
        this.#clients.every(({ progress }, at) => progress.calls > (before[at] ?? 0) + 200);
    }, { timeoutMs });
    await Promise.all([this.#jobs?.untilProgress(), this.#text?.untilProgress(), this.#untilAgreed()]);
  }

  /** Waits until the clients of each release have held the lock again. */
  async untilEachHasLocked(): Promise<void> {
    const before = this.#clients.map(({ progress }) => progress.turns);
    const haveLocked = (): boolean => this.#clients.every(({ progress }, at) => progress.turns > (before[at] ?? 0) + 3);
    await until("the clients of both releases to get the lock", haveLocked, { timeoutMs: 2 * timeoutMs });
  }

  /** Ends the load. Throws if a call has failed or was not applied exactly once, or if the lock had two holders. */
  async finish(): Promise<void> {
    if (this.#jobs !== null) {
      console.log(`${await this.#jobs.finish()} jobs, each completed once and seen by both watches`);
    }
    if (this.#text !== null) console.log(await this.#text.finish());
    const outcomes = await Promise.all(this.#clients.map((client) => client.finish()));
    for (const { problem } of outcomes) assertEquals(problem, undefined);
    const values = await Array.fromAsync(this.clerk.scan({ prefix: "shared/" }), ({ value }) => value);
    const shared = values.join("").split(";").slice(0, -1);
    const found: Record<string, number> = {};
    for (const key of shared) found[key] = (found[key] ?? 0) + 1;
    assertEquals(found, Object.assign({}, ...outcomes.map(({ counted }) => counted)));
    const calls = outcomes.reduce((sum, outcome) => sum + outcome.calls, 0);
    const longestMs = Math.max(...outcomes.map((outcome) => outcome.longestMs));
    assert(calls > 2_000, `${calls} calls`);
    const turns = outcomes.map((outcome) => outcome.turns).join(" and ");
    console.log(
      `${calls} calls, none failed; the longest took ${Math.round(longestMs)} ms; ${turns} turns at the lock`,
    );
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#stack.disposeAsync();
  }

  #start(id: string, deployment: Deployment): void {
    const { nodes } = this;
    const path = `${nodes.directory}/${id}_node.ts`;
    Deno.writeTextFileSync(path, nodeProgram(deployment));
    const args = [...denoRun, path, id, JSON.stringify(nodes.peers), nodes.dataDir(id)];
    nodes.spawn(id, { args, stderr: "inherit" });
  }

  #untilReady(id: string): Promise<void> {
    return until(`${id} to catch up`, async () => {
      const status = await this.nodes.status(id);
      return status !== null && status.leader !== null && status.lastApplied > 0 && status.waiting === "";
    }, { timeoutMs });
  }

  /** Waits until all nodes have found their digests equal at a new checkpoint. A node that has diverged never does. */
  async #untilAgreed(): Promise<void> {
    const index = Math.max(...(await this.statuses()).map(({ commitIndex }) => commitIndex));
    await this.untilAll(`all nodes to agree on their state after entry ${index}`, (one) => one.agreedIndex > index);
  }
}
