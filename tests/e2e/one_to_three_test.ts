/**
 * From one node to three, as docs/members.md says it: a program that has run alone names two more. Nobody listens to events, so
 * the console must say what to do.
 *
 * @module
 */
import { assertEquals, assertMatch } from "@std/assert";
import { MembersClient } from "../../mod.ts";
import { freePorts } from "../support/free_ports.ts";
import { until } from "../support/until.ts";

const program = (peers: Record<string, string>): string => `
  import { replicate } from "${new URL("../../mod.ts", import.meta.url)}";
  const peers = ${JSON.stringify(peers)}, id = Deno.args[0];
  const counter = await replicate({
    ...{ id, listen: peers[id], peers, dataDir: id, timeoutMs: 2_000 },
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

Deno.test("one node becomes three: each says which command is missing, and then all of them go on with the data", async () => {
  const directory = await Deno.makeTempDir({ prefix: "balsa-growing-" });
  const [n1, n2, n3] = freePorts(3).map((port) => `127.0.0.1:${port}`) as [string, string, string];
  const nodes: Deno.ChildProcess[] = [];
  const said: Record<string, string> = {};
  const start = (file: string, ...args: [id: string, ...how: string[]]): Deno.ChildProcess => {
    const node = new Deno.Command(Deno.execPath(), {
      args: ["run", "--quiet", "-A", "--no-check", file, ...args],
      ...{ cwd: directory, stdin: "null", stdout: "piped", stderr: "piped" },
    }).spawn();
    for (const stream of [node.stdout, node.stderr]) {
      void (async () => {
        for await (const text of stream.pipeThrough(new TextDecoderStream())) {
          said[args[0]] = (said[args[0]] ?? "") + text;
        }
      })();
    }
    nodes.push(node);
    return node;
  };
  const says = (id: string, what: RegExp): Promise<void> => until(`${id}: ${what}`, () => what.test(said[id] ?? ""));
  try {
    await Deno.writeTextFile(`${directory}/one.js`, program({ n1 }));
    await Deno.writeTextFile(`${directory}/three.js`, program({ n1, n2, n3 }));
    await start("one.js", "n1", "once").status;
    assertMatch(said.n1 ?? "", /^\S+ warn n1 founded: .*\nn1 has 1\n$/, "and nothing else: all is well");
    for (const id of ["n1", "n2", "n3"]) start("three.js", id);
    await says(
      "n1",
      new RegExp(
        `runs without n2, n3 .*balsa member add n2 ${n2} --servers ${n1}; balsa member add n3 ${n3} --servers ${n1} `,
      ),
    );
    await says("n2", new RegExp(`waiting: .*run: balsa member add n2 ${n2} `));
    await says("n3", new RegExp(`n3 has no answer: .* does not know n3; run: balsa member add n3 ${n3} `));
    const members = new MembersClient([n1]);
    await members.add("n2", n2);
    await members.add("n3", n3);
    await Promise.all([says("n2", /n2 has \d+/), says("n3", /n3 has \d+/)]);
    assertEquals((await members.list()).members.length, 3);
    for (const node of nodes.slice(2)) node.kill("SIGKILL");
    await says("n1", /n1 has no answer: .* no majority: n2, n3 do not answer/);
  } finally {
    for (const node of nodes) {
      try {
        node.kill("SIGKILL");
      } catch { /* It has ended. */ }
      await node.status;
    }
    await Deno.remove(directory, { recursive: true });
  }
});
