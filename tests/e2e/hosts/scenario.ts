/**
 * Takes a cluster on separate hosts through bootstrap, network, disk and DNS faults, recovery, and a distant non-voter.
 * `separate_hosts_long_test.ts` runs this program in a sandbox. Its arguments are a directory with certificates,
 * followed by Deno's arguments for running `balsa`.
 *
 * @module
 */
import {
  assert,
  assertEquals,
  assertGreater,
  assertLessOrEqual,
  assertRejects,
  assertStringIncludes,
} from "@std/assert";
import { readdir, readFile } from "node:fs/promises";
import { Clerk, type KvStatus } from "../../../mod.ts";
import { spareNames } from "../../../raft/storage/spare_snapshot.ts";
import { until } from "../../support/until.ts";
import { NameServer } from "./name_server.ts";
import {
  bridgeIp,
  delayPackets,
  dropPackets,
  type Host,
  hostIps,
  lookupTimeoutSeconds,
  onHost,
  run,
} from "./sandbox.ts";

assertEquals(Deno.pid, 1, "this program changes the network, so it runs only in a sandbox");
const [directory = "", ...balsaArguments] = Deno.args;
const hosts = Object.keys(hostIps) as Host[];
const addressOf = (host: string): string => `${host}.balsa.test:7001`;
const tlsOf = (name: string) => ({
  cert: `${directory}/${name}.crt`,
  key: `${directory}/${name}.key`,
  ca: `${directory}/ca.crt`,
});
const tlsFlags = (name: string): string[] =>
  Object.entries(tlsOf(name)).flatMap(([flag, path]) => [`--tls-${flag}`, path]);

const dns = await NameServer.start(bridgeIp);
for (const host of hosts) dns.records.set(`${host}.balsa.test`, [hostIps[host]]);
const clerk = new Clerk(hosts.map(addressOf), { tls: tlsOf("client"), timeoutMs: 60_000 });
const nodes = new Map<Host, Deno.ChildProcess>();
/** The log of each host's latest node. */
const logs = { n1: "", n2: "", n3: "" };
/** The expected value of the key "journal". */
let journal = "";

/** The flags of each host's latest node. */
const lastFlags = new Map<Host, readonly string[]>();
/** Returns the file whose existence makes the disk of a host hang. */
const hangFileOf = (host: Host): string => `${directory}/${host}.hangs`;

/** Starts the node of a host. `permissions` replaces Deno's `-A`. */
function start(host: Host, flags: readonly string[], permissions = ["-A"]): void {
  const options = [...permissions, "--preload", import.meta.resolve("./hanging_disk.ts")];
  const deno = [Deno.execPath(), ...balsaArguments.flatMap((word) => word === "-A" ? options : word)];
  const settings = ["--id", host, "--listen", "0.0.0.0:7001", "--data", `${directory}/${host}`, ...tlsFlags(host)];
  const [program = "", ...args] = onHost(host, ...deno, "node", ...settings, "--http", "0.0.0.0:7080", ...flags);
  const env = { HANG_FILE: hangFileOf(host) };
  const node = new Deno.Command(program, { args, env, stdin: "null", stdout: "piped", stderr: "piped" }).spawn();
  nodes.set(host, node);
  lastFlags.set(host, flags);
  logs[host] = "";
  for (const output of [node.stdout, node.stderr]) {
    void output.pipeThrough(new TextDecoderStream()).pipeTo(
      new WritableStream({ write: (text) => void (logs[host] += text) }),
    );
  }
}

function joining(...others: Host[]): string[] {
  return ["--join", others.map(addressOf).join()];
}

async function stop(host: Host, signal: Deno.Signal = "SIGKILL"): Promise<number | undefined> {
  nodes.get(host)?.kill(signal);
  return (await nodes.get(host)?.status)?.code;
}

/** The flags for the operator's access token, once the cluster has one. */
const tokenFlags: string[] = [];

function commandLine(servers: readonly Host[], words: readonly string[]): string[] {
  const target = ["--servers", servers.map(addressOf).join(), ...tlsFlags("client"), ...tokenFlags];
  return [Deno.execPath(), ...balsaArguments, ...words, ...target];
}

/** Runs a `balsa` command. It is a new process, so it remembers no DNS answers. */
function balsa(servers: readonly Host[], ...words: string[]): Promise<string> {
  return run(commandLine(servers, words));
}

/** The round-trip time between n2 and all else in the last steps, in milliseconds. */
const distanceMs = 350;

/** Runs a `balsa` command on the distant host. */
function balsaFromAfar(servers: readonly Host[], ...words: string[]): Promise<string> {
  return run(onHost("n2", ...commandLine(servers, words)));
}

/** Moves a stopped node's data directory aside, and starts the node with `--join`. */
async function startEmpty(host: Host, contact: Host): Promise<void> {
  await Deno.rename(`${directory}/${host}`, `${directory}/${host}.old`);
  start(host, [...joining(contact), "--advertise", addressOf(host)]);
  await until(`${host} to listen`, () => logs[host].includes("httpListening"));
}

/** Changes one byte of `text` in a stopped node's log. */
async function damageLog(host: Host, text: string): Promise<void> {
  for await (const { name } of Deno.readDir(`${directory}/${host}`)) {
    if (!name.startsWith("wal-")) continue;
    const path = `${directory}/${host}/${name}`;
    const bytes = await readFile(path);
    const at = bytes.indexOf(text);
    if (at >= 0) return await Deno.writeFile(path, bytes.fill("?", at, at + 1));
  }
  throw new Error(`The log of ${host} does not contain "${text}"`);
}

/** Deletes a stopped node's spare snapshots. If one covers a damaged entry, the node needs no copy from another. */
async function deleteSpares(host: Host): Promise<void> {
  const names = await readdir(`${directory}/${host}`);
  for (const name of spareNames(names)) await Deno.remove(`${directory}/${host}/${name}`);
}

async function append(word: string): Promise<void> {
  await clerk.append("journal", `${word};`);
  journal += `${word};`;
}

function statusOf(host: Host): Promise<KvStatus | null> {
  return clerk.status(addressOf(host)).catch(() => null);
}

/** Returns the status of the newest leader, once it has the highest commit index. */
async function findLeader(): Promise<KvStatus> {
  let leader: KvStatus | undefined;
  await until("a leader", async () => {
    const statuses = (await Promise.all(hosts.map(statusOf))).filter((status) => status !== null);
    const term = Math.max(...statuses.map(({ term }) => term));
    const commitIndex = Math.max(...statuses.map(({ commitIndex }) => commitIndex));
    leader = statuses.find((one) => one.role === "leader" && one.term === term && one.commitIndex === commitIndex);
    return leader !== undefined;
  }, { intervalMs: 200 });
  assert(leader !== undefined);
  return leader;
}

/** Makes a write, and waits until these nodes have applied it. */
async function untilCaughtUp(...expected: Host[]): Promise<void> {
  await clerk.put("marker", "");
  const { commitIndex } = await findLeader();
  for (const host of expected) {
    const hasApplied = async (): Promise<boolean> => ((await statusOf(host))?.lastApplied ?? 0) >= commitIndex;
    await until(`${host} to catch up`, hasApplied, { intervalMs: 200 });
  }
}

async function isReady(host: Host): Promise<boolean> {
  try {
    const response = await fetch(`http://${hostIps[host]}:7080/readyz`, { signal: AbortSignal.timeout(5_000) });
    await response.text();
    return response.ok;
  } catch {
    return false;
  }
}

/**
 * One step of a rolling restart that knows only `/readyz`: restarts a node if all others are ready, and returns whether
 * it did. Throws unless the others accept a write while the node is down.
 */
async function restartIfSafe(host: Host): Promise<boolean> {
  const others = await Promise.all(hosts.filter((other) => other !== host).map(isReady));
  if (others.includes(false)) return false;
  await stop(host);
  await append(`without ${host}`);
  start(host, lastFlags.get(host) ?? []);
  return true;
}

const steps: Record<string, () => Promise<void>> = {
  async "two nodes bootstrap, and a third joins"() {
    for (const host of ["n1", "n2"] as const) start(host, ["--peers", `n1=${addressOf("n1")},n2=${addressOf("n2")}`]);
    start("n3", [...joining("n1", "n2"), "--advertise", addressOf("n3")]);
    await append("bootstrapped");
    await balsa(["n1", "n2"], "member", "add", "n3", addressOf("n3"));
    await untilCaughtUp(...hosts);
  },

  async "a rolling restart that follows /readyz keeps a majority while a disk hangs"() {
    await Deno.writeTextFile(hangFileOf("n3"), "");
    await append("the disk hangs");
    await until("n3 to log its disk", () => logs.n3.includes("has not finished after"));
    assertEquals([await restartIfSafe("n1"), await restartIfSafe("n2")], [false, false]);
    await until("the restart of n3", () => restartIfSafe("n3"), { intervalMs: 200 });
    await until("n3 to serve HTTP", () => logs.n3.includes("httpListening"));
    await append("the disk still hangs");
    assertEquals([await restartIfSafe("n1"), await restartIfSafe("n2")], [false, false]);
    await Deno.remove(hangFileOf("n3"));
    for (const host of ["n1", "n2"] as const) {
      await until(`the restart of ${host}`, () => restartIfSafe(host), { intervalMs: 200 });
    }
    await untilCaughtUp(...hosts);
  },

  async "every host loses 10 % of its packets"() {
    for (const host of hosts) await dropPackets(host, 10);
    for (let count = 0; count < 20; count++) await append(`lossy ${count}`);
    for (const host of hosts) await dropPackets(host, 0);
    await untilCaughtUp(...hosts);
  },

  async "the name server is silent, and the leader is cut off and returns"() {
    // Followers rarely talk to each other, but they must know each other's addresses to hold an election during a DNS
    // outage.
    const pairs = hosts.flatMap((from) =>
      hosts.filter((to) => to !== from).map((to) => `${hostIps[from]} ${to}.balsa.test`)
    );
    await until("every node to look up every other", () => pairs.every((pair) => dns.queries.has(pair)));
    const leader = (await findLeader()).id as Host;
    const startedMs = performance.now();
    dns.delayMs = Infinity;
    dns.queries.clear();
    await dropPackets(leader, 100);
    await append("cut off");
    await until("a node to report DNS", () => hosts.some((host) => logs[host].includes("its last known address")));
    await until("a lookup to time out", () => [...dns.queries.values()].some((count) => count > 1));
    // A write of this size needs the thread pool even on a fast disk. It shows that hanging DNS lookups have not used
    // up the pool.
    await clerk.put("large", "x".repeat(600_000));
    await dropPackets(leader, 0);
    await append("returned");
    await untilCaughtUp(...hosts);
    const maxLookups = 1 + Math.ceil((performance.now() - startedMs) / 1000 / lookupTimeoutSeconds);
    for (const [asked, count] of dns.queries) assertLessOrEqual(count, maxLookups, `${count} lookups by ${asked}`);
  },

  async "a node starts and stops while the name server is silent"() {
    await stop("n2");
    start("n2", joining("n1", "n3"));
    await until("n2 to report DNS", () => logs.n2.includes("the DNS lookup"));
    assertEquals(await stop("n2", "SIGTERM"), 0);
    await append("without n2");
  },

  async "the name server is slower than a dial, and Deno permits only names"() {
    dns.delayMs = 2_500;
    const names = hosts.map((host) => `${host}.balsa.test`);
    const others = ["--allow-read", "--allow-write", "--allow-env", "--no-prompt"];
    start("n2", joining("n1", "n3"), [`--allow-net=0.0.0.0,${names.join()}`, ...others]);
    await until("a new process to get the status", () => balsa(["n1"], "status").then(() => true, () => false));
    assertEquals(await balsa(["n1", "n3"], "get", "journal"), `${journal}\n`);
    await untilCaughtUp("n2");
    dns.delayMs = 0;
  },

  async "two hosts are lost, the third recovers, and a name moves to a new address"() {
    await untilCaughtUp("n3");
    for (const host of hosts) await stop(host);
    await Deno.remove(`${directory}/n1`, { recursive: true });
    await run(
      onHost("n1", "sh", "-ec", `ip address del ${hostIps.n1}/24 dev eth0; ip address add 10.77.0.11/24 dev eth0`),
    );
    dns.records.set("n1.balsa.test", ["10.77.0.11"]);
    await run([Deno.execPath(), ...balsaArguments, "disk", "recover", `${directory}/n3`, "--accept-loss"]);
    start("n3", [...joining("n1", "n2"), "--advertise", addressOf("n3")]);
    start("n1", joining("n3"));
    await balsa(["n3"], "member", "add", "n1", addressOf("n1"));
    assertStringIncludes(await balsa(["n1"], "member", "list"), addressOf("n3"));
    await using recovered = new Clerk([addressOf("n1")], { tls: tlsOf("client"), timeoutMs: 60_000 });
    await recovered.append("journal", "recovered;");
    assertEquals(await recovered.get("journal"), `${journal}recovered;`);
    assert(await recovered.get("large") === "x".repeat(600_000));
  },

  async "a distant non-voter is added to a cluster with tokens"() {
    tokenFlags.push("--token", (await balsa(["n3"], "token", "add", "ops", "--admin", "--read", "--write")).trim());
    await delayPackets("n2", distanceMs);
    await startEmpty("n2", "n3");
    await until("the delayed link to carry packets", () => logs.n2.includes("member add n2"));
    await balsaFromAfar(["n3"], "member", "add", "n2", addressOf("n2"), "--non-voter");
    const startedMs = performance.now();
    assertStringIncludes(await balsa(["n2"], "status", "--json"), `"isNonVoter":true`);
    assertGreater(performance.now() - startedMs, 4 * distanceMs, "TCP, TLS, the hello and the request are delayed");
    const { members } = await (await fetch(`http://${hostIps.n3}:7080/status.json`)).json();
    assertEquals(members.map(({ kind }: { kind: string }) => kind), ["up", "up", "up"]);
  },

  async "the distant non-voter repairs its log"() {
    await balsa(["n3"], "put", "region", "far away");
    assertEquals(await balsaFromAfar(["n2"], "get", "region"), "far away\n");
    await stop("n2", "SIGTERM");
    await deleteSpares("n2");
    await damageLog("n2", "far away");
    start("n2", lastFlags.get("n2") ?? []);
    await until("n2 to repair its log", () => logs.n2.includes("repaired with copies"));
    await until("n2 to be ready", () => isReady("n2"));
  },

  async "a backup is saved from afar"() {
    await balsaFromAfar(["n2"], "snapshot", "save", `${directory}/backup`);
    await run([Deno.execPath(), ...balsaArguments, "snapshot", "verify", `${directory}/backup`]);
  },

  async "the voters are lost, and the distant non-voter recovers with its keys and tokens"() {
    for (const host of hosts) await stop(host);
    await run([Deno.execPath(), ...balsaArguments, "disk", "recover", `${directory}/n2`, "--accept-loss"]);
    start("n2", lastFlags.get("n2") ?? []);
    for (const host of ["n1", "n3"] as const) {
      await startEmpty(host, "n2");
      await balsaFromAfar(["n2"], "member", "add", host, addressOf(host));
    }
    await balsaFromAfar(["n2"], "member", "remove", "n2");
    await balsa(["n1", "n3"], "member", "add", "n2", addressOf("n2"), "--non-voter");
    assertEquals(await balsa(["n1", "n3"], "get", "journal"), `${journal}recovered;\n`);
    assertEquals(await balsa(["n1", "n3"], "get", "region"), "far away\n");
    tokenFlags.length = 0;
    await assertRejects(() => balsa(["n1", "n3"], "get", "region"), Error, "token");
  },
};

function fail(error: unknown): never {
  for (const host of hosts) console.error(`Log of ${host}:\n${logs[host]}`);
  console.error(error);
  Deno.exit(1);
}

setTimeout(() => fail(new Error("the scenario has not finished within 6 minutes")), 360_000);
for (const [name, step] of Object.entries(steps)) {
  console.log(`${(performance.now() / 1000).toFixed(0)} s: ${name}`);
  await step().catch(fail);
}
Deno.exit(0);
