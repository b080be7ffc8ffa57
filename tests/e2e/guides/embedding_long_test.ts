/**
 * Runs the first program of docs/replicate.md as a new user would: in an empty directory, importing Balsa from a URL.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { MembersClient, realPlatform } from "../../../mod.ts";
import { freePorts } from "../../support/free_ports.ts";
import { serveSources } from "../../../tools/serve.ts";
import { until } from "../../support/until.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";

const guide = await Deno.readTextFile(new URL("../../../docs/replicate.md", import.meta.url));
const program = guide.split("```ts\n")[1]?.split("```")[0] ?? "";

const names = ["n1", "n2", "n3"];

/** Sends a GET, or a POST if there is a body. The status is 0 if the server is down. */
async function request(url: string, body?: unknown): Promise<{ status: number; text: string }> {
  try {
    const response = await fetch(url, body === undefined ? {} : { method: "POST", body: JSON.stringify(body) });
    return { status: response.status, text: await response.text() };
  } catch {
    return { status: 0, text: "" };
  }
}

async function leaderOf(members: MembersClient): Promise<string> {
  let leader = "";
  await until("a leader", async () => {
    leader = (await members.list()).members.find(({ isLeader }) => isLeader)?.name ?? "";
    return leader !== "";
  });
  return leader;
}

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
  const ask = (name: string, body?: unknown) => request(`http://127.0.0.1:${web.get(name)}`, body);
  const answers = async (name: string): Promise<boolean> => (await ask(name)).status === 200;
  const allAnswer = (): Promise<void> =>
    until("all nodes to answer", async () => (await Promise.all(names.map(answers))).every(Boolean));
  const text = program
    .replace("@balsa/balsa", `http://127.0.0.1:${sources.addr.port}/mod.ts`)
    .replace(/701([123])/g, (_, number) => nodes.peers[`n${number}`]?.split(":")[1] ?? "");
  await Deno.writeTextFile(`${directory}/bank.ts`, text);
  names.forEach(start);
  await allAnswer();

  const outcomes = new Map<string, number>();
  let isOver = false;
  const succeeded = (): number => [...outcomes.values()].filter((status) => status === 200).length;
  // The callers pause at this many successful transfers, so that Ann's money lasts on a machine of any speed.
  let limit = 0;
  const moreTransfers = (): Promise<void> => {
    const goal = succeeded() + 20;
    // The limit is beyond the goal, so that transfers are in flight when the goal is reached.
    limit = goal + 60;
    const details = (): string => `${succeeded()} of ${outcomes.size} succeeded`;
    return until(`${goal} successful transfers`, () => succeeded() >= goal, { details });
  };
  const callers = names.flatMap((name) => [1, 2, 3, 4].map((caller) => `${name}-${caller}`));
  const calling = callers.map(async (caller) => {
    for (let call = 0; !isOver; call++) {
      // Each account receives money once. Every fifth transfer exceeds any balance and must be rejected.
      const [to, amount] = call % 5 === 0 ? [`refused-${caller}-${call}`, 5000] : [`${caller}-${call}`, 1];
      const from = call % 2 === 0 ? "ann" : [...outcomes].findLast(([, status]) => status === 200)?.[0] ?? "ann";
      const name = caller.slice(0, 2);
      const { status } = await ask(name, { from, to, amount });
      outcomes.set(to, status);
      if (status === 0) await until(`${name} to answer again`, async () => isOver || await answers(name));
      await until("the next round", () => isOver || succeeded() < limit);
    }
  });
  const members = new MembersClient(nodes.addresses, realPlatform);
  try {
    for (let kills = 0; kills < 5; kills++) {
      const leader = await leaderOf(members);
      await moreTransfers();
      await nodes.kill(leader);
      start(leader);
      await allAnswer();
    }
    await moreTransfers();
  } finally {
    isOver = true;
    await Promise.all(calling);
  }

  const [first, ...others] = await Promise.all(names.map(async (name) => (await ask(name)).text));
  for (const other of others) assertEquals(other, first);
  const accounts: Record<string, number> = JSON.parse(first ?? "");
  assertEquals(Object.values(accounts).reduce((sum, money) => sum + money, 0), 1000);
  for (const [to, status] of outcomes) {
    if (to.startsWith("refused")) assert(status !== 200 && accounts[to] === undefined, `${to}: ${status}`);
    if (status === 200) assert(accounts[to] === 1 || accounts[to] === 0, `${to} has ${accounts[to]}`);
  }
});
