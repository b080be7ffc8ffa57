/**
 * Tests starting members on real files and sockets, and validating their options.
 *
 * @module
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { nameOf } from "../../../raft/core/types.ts";
import type { NodeStatus } from "../../../raft/node/contracts/status.ts";
import { ReplicatedStateMachine } from "../../../raft/rsm/machine/replicated_state_machine.ts";
import { type NodeOptions, NodeOptionsError, openRaft } from "../../../raft/server/open.ts";
import { statusService } from "../../../raft/server/status_service.ts";
import { Journal } from "../node/support/journal.ts";
import { freeAddress } from "../../support/free_ports.ts";
import { slow } from "../../support/slow.ts";

/** Tracks the status of nodes, so that a test can wait for a change. */
class StatusWatch {
  /** The latest status of each node, by name. */
  readonly latest = new Map<string, NodeStatus>();
  #waiting: (() => void)[] = [];

  note(status: NodeStatus): void {
    this.latest.set(nameOf(status.id), status);
    for (const wake of this.#waiting.splice(0)) wake();
  }

  async until(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise<void>((resolve) => this.#waiting.push(resolve));
  }
}

function options(dataDir: string, changes: Partial<NodeOptions> = {}): NodeOptions {
  const address = freeAddress();
  return { id: "n1", listen: address, peers: { n1: address }, dataDir, ...changes };
}

const open = (options: NodeOptions) => openRaft(options, statusService(() => null));

slow.test("a single-node cluster keeps its state when it restarts from a snapshot", async () => {
  const dataDir = await Deno.makeTempDir();
  const settings = options(dataDir);
  const expected: string[] = [];
  try {
    for (let run = 0; run < 3; run++) {
      const machine = new Journal();
      await using replica = await ReplicatedStateMachine.start({ ...settings, machine, maxRaftState: 500 });
      assertEquals(machine.restores, run === 0 ? 0 : 1);
      const before = replica.status().snapshot.last.index;
      while (replica.status().snapshot.last.index === before) {
        expected.push(`${run}:${expected.length}`);
        assertEquals(await replica.submit(expected.at(-1) ?? ""), expected.length);
      }
      expected.push("behind the snapshot");
      await replica.submit("behind the snapshot");
      assertEquals(await replica.read("all"), expected);
    }
  } finally {
    await Deno.remove(dataDir, { recursive: true });
  }
});

slow.test("three members over TCP survive the loss and the return of the leader", async () => {
  const directory = await Deno.makeTempDir();
  const peers = { n1: freeAddress(), n2: freeAddress(), n3: freeAddress() };
  const watch = new StatusWatch();
  const journals = new Map<string, Journal>();
  const start = (id: keyof typeof peers) => {
    const machine = new Journal();
    journals.set(id, machine);
    return ReplicatedStateMachine.start({
      id,
      listen: peers[id],
      peers,
      dataDir: `${directory}/${id}`,
      machine,
      onStatus: (status) => watch.note(status),
    });
  };
  try {
    const replicas = { n1: await start("n1"), n2: await start("n2"), n3: await start("n3") };
    const names = ["n1", "n2", "n3"] as const;
    const leaderAmong = (among: readonly (keyof typeof peers)[]): keyof typeof peers | undefined =>
      among.find((id) =>
        watch.latest.get(id)?.role === "leader" && among.every((one) => nameOf(replicas[one].leader ?? "") === id)
      );
    await watch.until(() => leaderAmong(names) !== undefined);
    const first = leaderAmong(names) ?? "n1";
    assertEquals(await replicas[first].submit("one"), 1);
    await replicas[first][Symbol.asyncDispose]();

    const rest = names.filter((id) => id !== first);
    await watch.until(() => leaderAmong(rest) !== undefined);
    const second = leaderAmong(rest) ?? "n1";
    assertEquals(await replicas[second].submit("two"), 2);

    replicas[first] = await start(first);
    assertEquals(await replicas[first].read("all"), ["one", "two"]);
    for (const id of names) await replicas[id][Symbol.asyncDispose]();
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
});

Deno.test("invalid options are refused with a message that says what to change", async () => {
  const dataDir = await Deno.makeTempDir();
  const peers = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };
  const cases: readonly (readonly [Partial<NodeOptions>, string])[] = [
    [
      { id: "n9", peers },
      "Cannot start node n9: `peers` lists only n1, n2, n3; add n9 and its HOST:PORT, or use another `id`",
    ],
    [{ peers: {} }, "Cannot start node n1: neither `peers` nor `join` is given"],
    [{ id: "" }, "Cannot start a node: `id` is empty"],
    [{ peers: { n1: "nowhere" } }, 'Cannot start node n1: the address "nowhere" of peer n1 is not HOST:PORT'],
    [{ peers: { ...peers, n2: "127.0.0.1:0" } }, "with a port from 1 to 65535"],
    [{ listen: "7001" }, 'Cannot listen on "7001": it is not HOST:PORT'],
    [{ listen: "0.0.0.0:7001" }, "Cannot listen on 0.0.0.0:7001: without certificates there is no authentication"],
    [{ listen: "[::]:7001" }, "set `insecure` if the network is trusted"],
    [{ advertise: "n1.test" }, '`advertise` is "n1.test", which is not HOST:PORT'],
    [{ advertise: "0.0.0.0:7001" }, "`advertise` is 0.0.0.0:7001, which cannot be dialled"],
    [{ advertise: "[0::0]:7001" }, "`advertise` is [0::0]:7001, which cannot be dialled"],
    [{ dataDir: "" }, "`dataDir` is empty"],
    [{ timing: { heartbeatTicks: 12 } }, "the election timeout must exceed two heartbeat intervals"],
    [{ timing: { tickMs: Infinity } }, "timing is tickMs Infinity"],
    [{ timing: { clockDriftBound: 0.9 } }, "clockDriftBound is 0.9; it must be 1 or more"],
  ];
  try {
    for (const [changes, message] of cases) {
      await assertRejects(() => open(options(dataDir, changes)), NodeOptionsError, message);
    }
    assertEquals([...Deno.readDirSync(dataDir)], [], "nothing was written");
  } finally {
    await Deno.remove(dataDir, { recursive: true });
  }
});

Deno.test("if the port is in use, opening a node fails and releases the data directory", async () => {
  const dataDir = await Deno.makeTempDir();
  try {
    const settings = options(dataDir);
    using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
    const listen = `127.0.0.1:${listener.addr.port}`;
    await assertRejects(() => open({ ...settings, listen }), Error, "the port is in use");
    await using opened = await open(settings);
    assertEquals(opened.address, settings.listen);
  } finally {
    await Deno.remove(dataDir, { recursive: true });
  }
});

Deno.test("a data directory that is in use by another node is refused", async () => {
  const dataDir = await Deno.makeTempDir();
  try {
    await using _opened = await open(options(dataDir));
    const error = await assertRejects(() => open(options(dataDir)));
    assert(error instanceof Error && error.message.includes(dataDir), `${error}`);
  } finally {
    await Deno.remove(dataDir, { recursive: true });
  }
});
