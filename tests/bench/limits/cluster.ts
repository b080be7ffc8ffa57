/**
 * Three node processes with default options. A sharded store is one such group with all 256 shards, and a controller
 * in a fourth process. It has hash tags, so that a trial can fill one shard.
 *
 * @module
 */
import { ShardController, type TlsOptions } from "../../../mod.ts";
import { controllerClusterName } from "../../../kv/shards/config.ts";
import { parseAddress } from "../../../raft/common/ports/network.ts";
import { nodeCommandLine, nodeFlags } from "../../../shell/process/node_settings.ts";
import { TestCertificates } from "../../support/certificates.ts";
import { freeAddress } from "../../support/free_ports.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { until } from "../../support/until.ts";
import { type LinkProfile, SlowLink } from "../slow_link.ts";
import { type Access, addToken, type Layer, type NodeAddresses, statusOf, type Target } from "./target.ts";
import type { Setup } from "./trial.ts";
import { nodeKey } from "../../support/node_key.ts";

export class TrialCluster implements AsyncDisposable {
  readonly #resources = new AsyncDisposableStack();
  readonly #nodes: ProcessCluster;
  readonly #addresses: NodeAddresses[] = [];
  readonly #nodeKey: string | undefined;
  readonly #isSmall: boolean;
  #access: Access;

  private constructor(layer: Layer, tls: TlsOptions | undefined, isSmall: boolean, key: string | undefined) {
    this.#nodeKey = key;
    this.#isSmall = isSmall;
    this.#nodes = this.#resources.use(new ProcessCluster({ tls, mayExit: true }));
    const servers = layer === "sharded" ? this.#startController(tls) : this.#nodes.addresses;
    this.#access = { layer, servers, tls };
  }

  static async start(layer: Layer, isSmall: boolean, { hasTokens, link }: Setup = {}): Promise<TrialCluster> {
    const tls = link && (await TestCertificates.make()).of("node");
    await using onFailure = new AsyncDisposableStack();
    const cluster = onFailure.use(new TrialCluster(layer, tls, isSmall, hasTokens ? nodeKey : undefined));
    for (const id of cluster.#nodes.ids) cluster.#startNode(id, link);
    await cluster.target();
    if (layer === "sharded") await cluster.#join();
    if (hasTokens) cluster.#access = { ...cluster.#access, token: await addToken(cluster.#access, "first") };
    onFailure.move();
    return cluster;
  }

  /** The last lines that each node has logged. */
  get logs(): string {
    return this.#nodes.ids.flatMap((id) => this.#nodes.log(id).trimEnd().split("\n").slice(-4)).join("\n");
  }

  /** Waits until all nodes answer and one of them leads. */
  async target(): Promise<Target> {
    let at = -1;
    await until("three nodes with a leader", async () => {
      const statuses = await this.#statuses().catch(() => []);
      at = statuses.findIndex(({ role }) => role === "leader");
      return at >= 0;
    }, { intervalMs: 100, details: () => this.logs });
    const leader = this.#addresses[at] as NodeAddresses;
    return { ...this.#access, leader, leaderPid: this.pids[at] as number, isSmall: this.#isSmall };
  }

  /** Returns the highest term. Rejects if a node other than `killed` does not answer. */
  async term(killed?: NodeAddresses): Promise<number> {
    return Math.max(...(await this.#statuses(killed)).map(({ term }) => term));
  }

  get pids(): number[] {
    return this.#nodes.ids.map((id) => this.#nodes.pid(id));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }

  #statuses(killed?: NodeAddresses) {
    return Promise.all(
      this.#addresses.filter((node) => node !== killed).map((node) => statusOf(node, this.#access.tls)),
    );
  }

  #startController(tls: TlsOptions | undefined): string[] {
    const controller = ProcessCluster.start({
      count: 1,
      tls,
      commandLine: (settings) =>
        nodeCommandLine({ ...settings, nodeKey: this.#nodeKey, clusterName: controllerClusterName }),
    });
    return this.#resources.use(controller).addresses;
  }

  #startNode(id: string, link: LinkProfile | undefined): void {
    const { layer, servers } = this.#access;
    const settings = this.#nodes.settings(id);
    const { listen, dataDir } = settings;
    const peers = link === undefined ? this.#nodes.peers : this.#peersBehind(link, id);
    const api = freeAddress();
    const http = freeAddress();
    this.#addresses.push({ listen, api, http });
    if (layer === "replicate") {
      const program = [
        import.meta.resolve("./program.ts"),
        JSON.stringify({ id, listen, peers, dataDir, nodeKey: this.#nodeKey }),
      ];
      return this.#spawn(id, ["run", "-A", "--no-config", ...nodeFlags(), ...program]);
    }
    const group = { clusterName: controllerClusterName, shards: { group: 1, controllers: servers } };
    const args = nodeCommandLine({
      ...settings,
      nodeKey: this.#nodeKey,
      peers,
      http,
      api: { listen: api },
      ...layer === "sharded" && group,
    });
    this.#spawn(id, args);
  }

  #spawn(id: string, args: readonly string[]): void {
    const preload = this.#isSmall ? ["--preload", import.meta.resolve("./long_election_timeout.ts")] : [];
    this.#nodes.spawn(id, { args: args.toSpliced(1, 0, ...preload) });
  }

  #peersBehind(profile: LinkProfile, ownId: string): Record<string, string> {
    const peers = { ...this.#nodes.peers };
    for (const [id, address] of Object.entries(peers)) {
      if (id !== ownId) {
        peers[id] = this.#resources.use(new SlowLink(() => parseAddress(address).port, profile)).address;
      }
    }
    return peers;
  }

  async #join(): Promise<void> {
    const { servers, tls } = this.#access;
    await using controller = new ShardController(servers, { hashTags: true, tls, timeoutMs: 60_000 });
    await controller.join({ 1: this.#nodes.addresses });
    await controller.settled();
  }
}
