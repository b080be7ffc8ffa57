/**
 * Runs the first program of docs/embedding.md as a new user would: in an empty directory, importing Balsa from a URL.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { MembersClient, realPlatform } from "../../mod.ts";
import { freePorts } from "../support/free_ports.ts";
import { serveSources } from "./serve_sources.ts";
import { until } from "../support/until.ts";
import { ProcessCluster } from "../support/process_cluster.ts";

const guide = await Deno.readTextFile(new URL("../../docs/embedding.md", import.meta.url));
const program = guide.split("```ts\n")[1]?.split("```")[0] ?? "";

const names = ["n1", "n2", "n3"];

Deno.test("the bank example conserves money and runs no transfer twice while leaders are killed", async () => {
  assert(program.trimEnd().split("\n").length <= 30, "the example must fit in 30 lines");
  await using sources = serveSources();
  await using nodes = new ProcessCluster({ ids: names });
  const { directory } = nodes;
  const webPorts = freePorts(3);
  const web = new Map(names.map((name, at) => [name, webPorts[at] ?? 0]));
  const start = (name: string): void => {
    const args = ["run", "--no-config", "--no-lock", "--quiet", "-A", "bank.ts", name, String(web.get(name))];
    nodes.spawn(name, { args, cwd: directory, stderr: "inherit" });
  };
  const ask = async (name: string, body?: unknown): Promise<{ status: number; text: string }> => {
    const post = body === undefined ? {} : { method: "POST", body: JSON.stringify(body) };
    try {
      const response = await fetch(`http://127.0.0.1:${web.get(name)}`, post);
      return { status: response.status, text: await response.text() };
    } catch {
      return { status: 0, text: "" };
    }
  };
  const allAnswer = (): Promise<void> =>
    until("all nodes to answer", async () => {
      return (await Promise.all(names.map((name) => ask(name)))).every(({ status }) => status === 200);
    });
  const text = program
    .replace("@balsa/balsa", `http://127.0.0.1:${sources.addr.port}/mod.ts`)
    .replace(/700([123])/g, (_, number) => nodes.peers[`n${number}`]?.split(":")[1] ?? "");
  await Deno.writeTextFile(`${directory}/bank.ts`, text);
  names.forEach(start);
  await allAnswer();

  const outcomes = new Map<string, number>();
  let isOver = false;
  const callers = names.flatMap((name) => [1, 2, 3, 4].map((caller) => `${name}-${caller}`));
  const calling = callers.map(async (caller) => {
    for (let call = 0; !isOver; call++) {
      // Each account receives money once. Every fifth transfer exceeds any balance and must be rejected.
      const [to, amount] = call % 5 === 0 ? [`refused-${caller}-${call}`, 5000] : [`${caller}-${call}`, 1];
      const from = call % 2 === 0 ? "ann" : [...outcomes].findLast(([, status]) => status === 200)?.[0] ?? "ann";
      const { status } = await ask(caller.slice(0, 2), { from, to, amount });
      outcomes.set(to, status);
      await new Promise((resolve) => setTimeout(resolve, 60));
    }
  });
  const members = new MembersClient(nodes.addresses, realPlatform);
  for (let kills = 0; kills < 5; kills++) {
    await new Promise((resolve) => setTimeout(resolve, 2_000));
    const leader = (await members.list()).members.find(({ isLeader }) => isLeader)?.name ?? "";
    await nodes.kill(leader);
    start(leader);
  }
  isOver = true;
  await Promise.all(calling);

  // The node that was killed last may still be starting.
  await allAnswer();
  const [first, ...others] = await Promise.all(names.map(async (name) => (await ask(name)).text));
  for (const other of others) assertEquals(other, first);
  const accounts: Record<string, number> = JSON.parse(first ?? "");
  assertEquals(Object.values(accounts).reduce((sum, money) => sum + money, 0), 1000);
  const all = [...outcomes.values()];
  assert(all.filter((status) => status === 200).length > 100, `${all.length} transfers`);
  for (const [to, status] of outcomes) {
    if (to.startsWith("refused")) assert(status !== 200 && accounts[to] === undefined, `${to}: ${status}`);
    if (status === 200) assert(accounts[to] === 1 || accounts[to] === 0, `${to} has ${accounts[to]}`);
  }
});
