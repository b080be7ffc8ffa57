/**
 * A cluster of etcd processes, for comparison. The load comes from etcd's own Go client; see `etcd.go`. The server is
 * the program that the environment variable `ETCD` names, or else the `etcd` on the path.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { freePorts } from "../../support/free_ports.ts";
import { until } from "../../support/until.ts";
import { outputOf, type Packages, PeerProcesses } from "./processes.ts";
import { compileGo } from "./programs.ts";

const etcd = Deno.env.get("ETCD") ?? "etcd";

/** What {@link EtcdCluster.start} needs. */
export const etcdServer: Packages = { "etcd-server": etcd };

/** What {@link EtcdCluster.load} needs. */
export const etcdWithClient: Packages = {
  ...etcdServer,
  "golang": "go",
  "golang-etcd-server-dev": "/usr/share/gocode/src/go.etcd.io/etcd/clientv3",
};

/** What each task of `etcd.go` prints. */
interface Results {
  readonly put: Readonly<Record<"calls" | "perSecond" | "p50Ms" | "p99Ms", number>>;
  readonly get: Results["put"];
  readonly fill: unknown;
  readonly mix: Results["put"];
  readonly steady: Readonly<Record<"calls" | "p50Ms" | "p99Ms" | "p999Ms" | "maxMs", number>>;
  readonly lock: Readonly<Record<"perSecond" | "p50Ms" | "minTurns" | "maxTurns", number>>;
  readonly offer: Readonly<Record<"offered" | "completed" | "recoveryMs", number>>;
}

interface Member {
  readonly name: string;
  readonly clientUrl: string;
  readonly peerUrl: string;
  process?: Deno.ChildProcess;
}

/** A member's status, as the JSON gateway reports it. */
interface Status {
  readonly header: { readonly member_id: string };
  readonly leader?: string;
  readonly raftTerm?: string;
  readonly version: string;
}

/** The path of the compiled `etcd.go`. */
let loadProgram: Promise<string> | undefined;

async function compileLoadProgram(): Promise<string> {
  const program = `${await Deno.makeTempDir({ prefix: "balsa-peer-" })}/etcd-load`;
  const sources = ["etcd.go", "etcd_records.go"].map((name) => fileURLToPath(new URL(name, import.meta.url)));
  await compileGo(sources, program);
  return program;
}

/** Three etcd nodes with their default settings, except for a larger quota. */
export class EtcdCluster implements AsyncDisposable {
  /** The name and version of the server, such as "etcd 3.5.16". */
  name = "etcd";
  readonly #nodes: PeerProcesses;
  readonly #members: readonly Member[];

  private constructor(nodes: PeerProcesses) {
    this.#nodes = nodes;
    const ports = freePorts(6);
    this.#members = [0, 1, 2].map((at) => ({
      name: `n${at + 1}`,
      clientUrl: `http://127.0.0.1:${ports[2 * at]}`,
      peerUrl: `http://127.0.0.1:${ports[2 * at + 1]}`,
    }));
  }

  /** Starts the nodes and waits for a leader. */
  static async start(): Promise<EtcdCluster> {
    const cluster = new EtcdCluster(await PeerProcesses.create());
    try {
      for (const member of cluster.#members) cluster.#start(member, "new");
      cluster.name = `etcd ${(await cluster.#leader()).status.version}`;
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
    return cluster;
  }

  /** Process ids of the nodes. */
  get pids(): readonly number[] {
    return this.#members.flatMap(({ process }) => process?.pid ?? []);
  }

  /** The client URLs of all nodes, separated by commas. */
  get urls(): string {
    return this.#members.map(({ clientUrl }) => clientUrl).join();
  }

  /** Returns the leader's client URL, which also serves the JSON gateway. */
  async leaderUrl(): Promise<string> {
    return (await this.#leader()).member.clientUrl;
  }

  /** Returns the leader's term. */
  async term(): Promise<number> {
    return Number((await this.#leader()).status.raftTerm);
  }

  /** Runs a task of `etcd.go` with its flags. By default it calls the leader, which saves etcd a hop. */
  async load<Task extends keyof Results>(
    task: Task,
    flags: Readonly<Record<string, string | number>>,
  ): Promise<Results[Task]> {
    const program = await (loadProgram ??= compileLoadProgram());
    const all = Object.entries({ urls: await this.leaderUrl(), ...flags });
    return JSON.parse(await outputOf(program, [...all.map(([flag, value]) => `-${flag}=${value}`), task]));
  }

  /** Kills the leader, and starts it again. */
  async crashLeader(): Promise<void> {
    const { member } = await this.#leader();
    await this.#kill(member);
    this.#start(member, "existing");
  }

  /** Kills a follower, and replaces it with a member that has no data. Waits until that has caught up. */
  async replaceFollower(): Promise<void> {
    const { member: leader } = await this.#leader();
    const member = this.#members.find((one) => one !== leader) ?? leader;
    const { header } = await post<Status>(member, "maintenance/status", {});
    await this.#kill(member);
    await Deno.remove(`${this.#nodes.directory}/${member.name}`, { recursive: true });
    // An overloaded etcd may refuse a change, or make it without answering in time.
    const change = (path: string, body: object, ifDone: RegExp): Promise<void> =>
      until(`etcd's ${path}`, () => post(leader, path, body).then(() => true, (error) => ifDone.test(`${error}`)), {
        timeoutMs: 60_000,
      });
    await change("cluster/member/remove", { ID: header.member_id }, /member not found/);
    await change("cluster/member/add", { peerURLs: [member.peerUrl] }, /already exist/);
    this.#start(member, "existing");
    const answersReads = (): Promise<boolean> =>
      post(member, "kv/range", { key: "AA==" }).then(() => true, () => false);
    await until("etcd's new follower", answersReads, { timeoutMs: 60_000 });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#nodes[Symbol.asyncDispose]();
  }

  #start(member: Member, state: "new" | "existing"): void {
    const { name, clientUrl, peerUrl } = member;
    const settings = {
      "name": name,
      "data-dir": `${this.#nodes.directory}/${name}`,
      "listen-client-urls": clientUrl,
      "advertise-client-urls": clientUrl,
      "listen-peer-urls": peerUrl,
      "initial-advertise-peer-urls": peerUrl,
      "initial-cluster": this.#members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join(),
      "initial-cluster-state": state,
      // etcd keeps every old value until a client requests a compaction.
      "quota-backend-bytes": 8 * 1024 ** 3,
    };
    member.process = this.#nodes.start(etcd, Object.entries(settings).map(([flag, text]) => `--${flag}=${text}`));
  }

  async #kill({ process }: Member): Promise<void> {
    process?.kill("SIGKILL");
    await process?.status;
  }

  async #leader(): Promise<{ readonly member: Member; readonly status: Status }> {
    const found: { readonly member: Member; readonly status: Status }[] = [];
    await until("etcd has a leader", async () => {
      await Promise.all(this.#members.map(async (member) => {
        const status = await post<Status>(member, "maintenance/status", {}).catch(() => null);
        if (status !== null && status.leader === status.header.member_id) found.push({ member, status });
      }));
      return found.length > 0;
    }, { timeoutMs: 60_000 });
    return found[0] as typeof found[number];
  }
}

/** Calls a member's JSON gateway. */
async function post<Reply>({ clientUrl }: Member, path: string, body: object): Promise<Reply> {
  const request = { method: "POST", body: JSON.stringify(body), signal: AbortSignal.timeout(10_000) };
  const response = await fetch(`${clientUrl}/v3/${path}`, request);
  if (!response.ok) throw new Error(`Cannot call etcd's ${path}: ${await response.text()}`);
  return await response.json();
}
