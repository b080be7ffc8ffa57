/**
 * Tests `balsa connect` end to end, with the program in docs/deno_kv.md and with invalid command lines.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { environment, Gateway } from "../../kv/connect/gateway.ts";
import { countSums } from "../../kv/connect/sums.ts";
import { freePorts } from "../../support/free_ports.ts";
import { Machines } from "../../support/machines.ts";
import { until } from "../../support/until.ts";

const guide = await Deno.readTextFile(new URL("../../../docs/deno_kv.md", import.meta.url));
const program = guide.split("```ts\n")[1]?.split("```")[0] ?? "";

Deno.test("a Deno KV web app serves and counts each visit exactly once while leaders are killed", async () => {
  await using gateway = await Gateway.open();
  const [port = 0] = freePorts(1);
  const app = new Deno.Command(Deno.execPath(), {
    args: ["run", "--quiet", "--no-config", "--unstable-kv", "-A", "-"],
    env: { ...environment, DENO_KV_DEFAULT_PATH: gateway.url },
    stdin: "piped",
    stdout: "null",
  }).spawn();
  try {
    await ReadableStream.from([program.replace("8000", `${port}`)]).pipeThrough(new TextEncoderStream()).pipeTo(
      app.stdin,
    );
    const visit = (cookie: string): Promise<Response> => fetch(`http://127.0.0.1:${port}`, { headers: { cookie } });
    let answered = 0;
    await until(
      "the app to serve",
      () => visit("").then((answer) => answer.text()).then(() => ++answered > 0, () => false),
    );
    let isOver = false;
    const visitors = Array.from({ length: 4 }, async () => {
      const first = await visit("");
      const cookie = first.headers.get("set-cookie") ?? "";
      for (let visits = 1, answer = first;; visits++, answer = await visit(cookie)) {
        assertEquals([answer.status, parseInt((await answer.text()).slice("Your visit ".length))], [200, visits]);
        answered++;
        if (isOver) return;
      }
    });
    const killing = (async () => {
      for (let kills = 0; kills < 2; kills++) await gateway.killLeader();
      isOver = true;
    })();
    await Promise.all([killing, ...visitors]);
    const text = await (await visit("")).text();
    assertEquals(text, `Your visit 1, and visit ${answered + 1} of all.\n`);
  } finally {
    app.kill("SIGKILL");
    await app.status;
  }
});

Deno.test("sum mutations from sixteen Deno.openKv programs are each applied exactly once while leaders are killed", async () => {
  const { acknowledged, found } = await countSums(3);
  assertEquals({ ...acknowledged, conflicts: 0 }, { ...found, conflicts: 0, denied: 0, errors: [] });
  assert(found.sums > 16, `${found.sums} sums`);
});

Deno.test("balsa connect explains what is wrong with its flags", async () => {
  await using machines = new Machines("n1");
  const refusal = async (...flags: string[]): Promise<string> => {
    const { code, out, err } = await machines.balsa("connect", ...flags);
    assertEquals(out, "");
    return `${code} ${err.split("\n")[0]}`;
  };
  const servers = machines.serversFlag("n1");
  assertMatch(await refusal(), /^2 .*Cannot run connect without --servers/);
  assertMatch(await refusal(...servers, "--listen", "4512"), /^2 .*"4512" has no port/);
  assertMatch(
    await refusal(...servers, "--listen", "0.0.0.0:0"),
    /^2 .*other machines could read and write the database; set DENO_KV_ACCESS_TOKEN/,
  );
  using taken = Deno.listen({ hostname: "127.0.0.1", port: freePorts(1)[0] ?? 0 });
  assertMatch(await refusal(...servers, "--listen", `127.0.0.1:${taken.addr.port}`), /^1 .*in use.*choose another/);
});

Deno.test("balsa connect runs a program that opens the database, and exits with that program's exit code", async () => {
  await using machines = new Machines("n1");
  machines.start("n1", { flags: machines.peersFlag(["n1"]) });
  const code =
    `const kv = await Deno.openKv(); await kv.set(["a"], 1); console.log((await kv.get(["a"])).value); Deno.exit(7)`;
  const program = [Deno.execPath(), "eval", "--no-config", "--unstable-kv", code];
  const flags = [...machines.serversFlag("n1"), "--listen", `127.0.0.1:${freePorts(1)[0]}`];
  const { code: exitCode, out } = await machines.balsa("connect", ...flags, "--", ...program);
  assertEquals([exitCode, out], [7, "1"]);
  const missing = await machines.balsa("connect", ...flags, "--", "no-such-program");
  assertEquals(missing.code, 1);
  assertMatch(missing.err, /Cannot run "no-such-program": there is no such program/);
});
