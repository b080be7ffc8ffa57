/**
 * Operator scenarios with changing addresses and `kill -9`. See also `lost_machines_long_test.ts`.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { SeededRandom } from "../../../raft/testing/mod.ts";
import { freePorts } from "../../support/free_ports.ts";
import { Machines } from "../../support/machines.ts";
import { until } from "../../support/until.ts";

Deno.test("the cluster keeps its data when all addresses change at once, and when a lost member is replaced at a new address", async () => {
  await using machines = new Machines("n1", "n2", "n3");
  const names = ["n1", "n2", "n3"];
  for (const name of names) machines.start(name);
  await machines.put("color", "blue", ...names);
  await machines.stop(...names);
  const [first = 0, second = 0, third = 0, fourth = 0] = freePorts(4);
  Object.assign(machines.peers, { n1: `127.0.0.1:${first}`, n2: `127.0.0.1:${second}`, n3: `127.0.0.1:${third}` });
  for (const name of names) machines.start(name);
  await machines.untilVoters(...names);
  assertEquals(await machines.get("color", ...names), "blue");

  await machines.lose("n2");
  const address = machines.peers.n2 = `127.0.0.1:${fourth}`;
  machines.start("n2", { flags: ["--join", `${machines.peers.n1},${machines.peers.n3}`] });
  await machines.untilLogged("n2", new RegExp(`run: balsa member move n2 ${address}`));
  await machines.balsaOk("member", "move", "n2", address, ...machines.serversFlag("n1", "n3"));
  // The other nodes were not restarted, so their flags still have the old address.
  await machines.untilVoters(...names);
  await machines.kill("n1");
  assertEquals(await machines.get("color", "n2", "n3"), "blue");
});

Deno.test("the cluster survives kill -9 during bootstrap and while members are added, replaced and removed", async () => {
  const random = new SeededRandom(17);
  const pause = (maxMs: number): Promise<void> =>
    new Promise((resolve) => setTimeout(resolve, random.between(0, maxMs)));
  await using machines = new Machines("n1", "n2", "n3", "n4");
  const names = ["n1", "n2", "n3"];
  const flags = machines.peersFlag(names);
  const start = (name: string): void =>
    machines.start(name, { flags: name === "n4" ? ["--join", machines.peers.n1 ?? ""] : flags });
  const restart = async (name: string): Promise<void> => {
    await machines.kill(name);
    start(name);
  };
  for (const name of names) start(name);
  for (let kills = 0; kills < 6; kills++) {
    await pause(700);
    await restart(random.pick(names));
  }
  await machines.put("color", "blue", ...names);
  await machines.untilVoters(...names);
  start("n4");
  /** Retries a membership change, as an operator would if the change was rejected because a node was down. */
  const retry = async (change: readonly string[], isDone: RegExp): Promise<void> => {
    await until(`member ${change.join(" ")}`, async () => {
      const { code, err } = await machines.balsa("member", ...change, ...machines.serversFlag(...names));
      return code === 0 || isDone.test(err);
    }, { timeoutMs: 30_000 });
  };
  const add = retry(["add", "n4", machines.peers.n4 ?? ""], /n4 is already a member/);
  await pause(600);
  await restart(random.pick([...names, "n4"]));
  await add;
  await machines.untilVoters(...names, "n4");
  const victim = random.pick(names);
  await machines.lose(victim);
  start(victim);
  await pause(900);
  await restart(victim);
  await machines.untilVoters(...names, "n4");
  const remove = retry(["remove", "n4"], /has no member n4/);
  await pause(500);
  await restart(random.pick(names));
  await remove;
  await machines.untilVoters(...names);
  assertEquals(await machines.get("color", ...names), "blue");
});
