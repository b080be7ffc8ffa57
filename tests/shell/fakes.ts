/**
 * Fakes of a terminal and a cluster, for the shell's tests.
 *
 * @module
 */
import { Clerk, type ReadResult, ShardClerk, type Value } from "../../kv/mod.ts";
import { type MemberList, type MembersClient, realPlatform, TokensClient, type UpgradeStatus } from "../../raft/mod.ts";
import type { Output } from "../../shell/common/output.ts";
import type { ReachableServer, ServerReport } from "../../shell/common/render.ts";
import type { CallOptions, MemberCallOptions, ShellContext } from "../../shell/common/session.ts";
import { WaitingNotice } from "../../shell/common/waiting.ts";

/** An output that records everything written to it. */
export class RecordedOutput implements Output {
  readonly isTerminal: boolean;
  readonly isClosed: boolean = false;
  readonly colors = false;
  readonly columns = 80;
  readonly isStderrTerminal: boolean;
  readonly results: string[] = [];
  readonly raws: (string | Uint8Array)[] = [];
  readonly notes: string[] = [];
  readonly controls: string[] = [];

  constructor(isTerminal = false) {
    this.isTerminal = isTerminal;
    this.isStderrTerminal = isTerminal;
  }

  result(text: string): void {
    this.results.push(text);
  }

  raw(value: string | Uint8Array): void {
    this.raws.push(value);
  }

  note(text: string): void {
    this.notes.push(text);
  }

  control(sequence: string): void {
    this.controls.push(sequence);
  }
}

/** An in-memory store. A call on the key "stuck" hangs until it is aborted, and a call on the key "broken" fails. */
export class FakeStore {
  readonly values = new Map<string, string>();

  async get(key: string, options?: CallOptions): Promise<ReadResult> {
    await this.#injectFault(key, options);
    const value = this.values.get(key);
    return { value: value ?? "", version: value === undefined ? 0 : 1 };
  }

  async put(key: string, value: Value, options?: CallOptions): Promise<void> {
    await this.#injectFault(key, options);
    this.values.set(key, String(value));
  }

  async append(key: string, value: Value, options?: CallOptions): Promise<void> {
    await this.#injectFault(key, options);
    this.values.set(key, (this.values.get(key) ?? "") + String(value));
  }

  #injectFault(key: string, options?: CallOptions): Promise<void> {
    if (key === "broken") return Promise.reject(new Error("Cannot reach the key: it is broken"));
    if (key !== "stuck") return Promise.resolve();
    return new Promise((_resolve, reject) => {
      const signal = options?.signal;
      if (signal?.aborted) reject(signal.reason);
      signal?.addEventListener("abort", () => reject(signal.reason), { once: true });
    });
  }
}

/**
 * A fake members client whose cluster has a leader and an unreachable voter. The client records the requested changes
 * in order.
 */
export class FakeMembers {
  readonly asked: string[] = [];
  /** The options of each call. */
  readonly options: MemberCallOptions[] = [];

  /** Implements `ShellContext.members`. */
  open(options: MemberCallOptions): MembersClient {
    this.options.push(options);
    return this as unknown as MembersClient;
  }

  list(): Promise<MemberList> {
    const member = { id: "n1#a", name: "n1", address: "127.0.0.1:7001", role: "voter", matchIndex: 12 } as const;
    return Promise.resolve({
      clusterName: "balsa",
      clusterId: "c1",
      commitIndex: 12,
      members: [
        { ...member, isLeader: true, isHeard: true },
        {
          ...member,
          id: "n2#b",
          name: "n2",
          address: "127.0.0.1:7002",
          isLeader: false,
          isHeard: false,
          matchIndex: 7,
        },
      ],
    });
  }

  add(name: string, address: string, { voter = true }: { voter?: boolean | undefined } = {}): Promise<void> {
    return this.#record(`add ${name} ${address}${voter ? "" : " as a non-voter"}`);
  }

  promote(name: string): Promise<void> {
    return this.#record(`promote ${name}`);
  }

  remove(name: string): Promise<void> {
    return this.#record(`remove ${name}`);
  }

  move(name: string, address: string): Promise<void> {
    return this.#record(`move ${name} ${address}`);
  }

  lead(name = "any"): Promise<void> {
    return this.#record(`lead ${name}`);
  }

  /** What {@link upgradeStatus} returns. */
  upgrade: UpgradeStatus = { clusterVersion: 7, members: [], isManual: false, remainingMs: null };

  upgradeStatus(): Promise<UpgradeStatus> {
    return Promise.resolve(this.upgrade);
  }

  async finishUpgrade(): Promise<number> {
    await this.#record("finish");
    return 8;
  }

  /** Records a change. A change to the member "stuck" never completes. */
  #record(what: string): Promise<void> {
    this.asked.push(what);
    this.options.at(-1)?.onProgress?.(`${what}: done`);
    return what.includes("stuck") ? new Promise(() => {}) : Promise.resolve();
  }
}

/** The status of a healthy leader. */
export const someLeader: ReachableServer = {
  kind: "up",
  address: "127.0.0.1:7001",
  id: "n1",
  clusterName: "balsa",
  clusterId: "c1",
  memberId: "n1#a",
  state: "running",
  waiting: "",
  version: 3,
  clusterVersion: 3,
  role: "leader",
  term: 3,
  leader: "n1",
  commitIndex: 12,
  lastApplied: 11,
  agreedIndex: 0,
  logBytes: 4096,
  snapshotIndex: 7,
  snapshotBytes: 100,
  keys: 2,
  storeBytes: 20,
  quotaBytes: 80,
  hash: "00",
  sessions: 1,
  connections: 1,
  maxConnections: 4096,
  syncMs: 0.1,
  syncP50Ms: 0.1,
  syncP99Ms: 0.5,
  syncMaxMs: 3,
  isDiskFull: false,
  concerns: [],
  peers: [{ id: "n2", address: "127.0.0.1:7002", connected: false }],
};

/** The reports for a healthy leader and a dead follower. */
export const someReports: readonly ServerReport[] = [
  someLeader,
  { kind: "down", address: "127.0.0.1:7002", reason: "connection refused" },
];

/** Returns a Clerk whose `get`, `put` and `append` use `store`. It connects lazily, so these need no server. */
function clerkOf(store: FakeStore): Clerk {
  return Object.assign(new Clerk(["127.0.0.1:1"]), {
    // Tests replace `store.get` later.
    getWithVersion: (key: string, options?: CallOptions) => store.get(key, options),
    put: store.put.bind(store),
    append: store.append.bind(store),
  });
}

/** Creates a shell context that uses `clerk`, or else a {@link FakeStore}. */
export function fakeContext(
  options: {
    readonly isTerminal?: boolean;
    readonly timeoutMs?: number;
    readonly reports?: readonly ServerReport[];
    readonly clerk?: Clerk | ShardClerk;
  } = {},
): { context: ShellContext; output: RecordedOutput; store: FakeStore; members: FakeMembers } {
  const output = new RecordedOutput(options.isTerminal ?? false);
  const members = new FakeMembers();
  const store = new FakeStore();
  const context: ShellContext = {
    clerk: options.clerk ?? clerkOf(store),
    isSharded: options.clerk instanceof ShardClerk,
    stdinIsFree: false,
    members: (calls) => members.open(calls),
    tokens: () => new TokensClient(["127.0.0.1:1"], realPlatform),
    askServers: () => Promise.resolve(options.reports ?? someReports),
    askLeader: () => Promise.resolve(null),
    output,
    waiting: new WaitingNotice(output),
    timeoutMs: options.timeoutMs ?? null,
    recentKeys: new Set(),
    signal: new AbortController().signal,
    callsInFlight: 0,
    showTime: false,
    lastCallMs: 0,
    isLeaving: false,
  };
  return { context, output, store, members };
}
