/**
 * Grows a cluster from one node to three, as docs/cluster.md describes. A program that has run alone is restarted with
 * two more peers. The program has no event handler, so the console output must tell the operator what to do next.
 *
 * @module
 */
import { assertEquals, assertMatch } from "@std/assert";
import { MembersClient } from "../../../mod.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";

const program = (peers: Record<string, string>): string => `
  import { replicate } from "${new URL("../../../mod.ts", import.meta.url)}";
  const peers = ${JSON.stringify(peers)}, id = Deno.args[0];
  const counter = await replicate({
    id, listen: peers[id], peers, dataDir: id, timeoutMs: 2_000,
    state: () => ({ visits: 0 }),
    commands: { visit: (state, by) => state.visits += by },
  });
  for (;;) {
    try {
      console.log(id, "has", await counter.call.visit(1));
      if (Deno.args[1] === "once") Deno.exit();
    } catch (error) { console.log(id, "has no answer:", error.message); }
    await new Promise((resolve) => setTimeout(resolve, 100));
  }`;

Deno.test("one node grows to three: each node logs the command to run, and then all three serve the data", async () => {
  await using nodes = new ProcessCluster();
  const { directory } = nodes;
  const [n1 = "", n2 = "", n3 = ""] = nodes.addresses;
  const start = (file: string, id: string, ...args: string[]): void =>
    nodes.spawn(id, {
      args: ["run", "--quiet", "-A", "--no-check", file, id, ...args],
      cwd: directory,
      stdout: "piped",
    });
  await Deno.writeTextFile(`${directory}/one.js`, program({ n1 }));
  await Deno.writeTextFile(`${directory}/three.js`, program({ n1, n2, n3 }));
  start("one.js", "n1", "once");
  assertMatch(
    (await nodes.exited("n1")).log,
    /^\S+ info n1 founded: Started a new, empty cluster\nn1 has 1\n$/,
    "a healthy node logs nothing else",
  );
  for (const id of nodes.ids) start("three.js", id);
  await nodes.untilLogged(
    "n1",
    new RegExp(
      `peers also list n2, n3\\. .*balsa member add n2 ${n2} --servers ${n1}; balsa member add n3 ${n3} --servers ${n1} `,
    ),
  );
  await nodes.untilLogged("n2", new RegExp(`waiting: .*run: balsa member add n2 ${n2} `));
  await nodes.untilLogged("n3", new RegExp(`n3 has no answer: .* does not know n3; run: balsa member add n3 ${n3} `));
  const members = new MembersClient([n1]);
  await members.add("n2", n2);
  await members.add("n3", n3);
  await Promise.all([nodes.untilLogged("n2", /n2 has \d+/), nodes.untilLogged("n3", /n3 has \d+/)]);
  assertEquals((await members.list()).members.length, 3);
  await nodes.kill("n2", "n3");
  await nodes.untilLogged("n1", /n1 has no answer: .* no majority: n2, n3 do not answer/);
});
