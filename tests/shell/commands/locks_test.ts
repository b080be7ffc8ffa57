import { assertEquals, assertMatch } from "@std/assert";
import { KvServer } from "../../../kv/mod.ts";
import { LineRunner } from "../../../shell/repl/line_runner.ts";
import { fakeContext } from "../fakes.ts";

Deno.test("locks shows a lock's holder and an election's leader, and releases only the given token", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const { context, output } = fakeContext({ isTerminal: false, clerk });
  const runner = new LineRunner(context);
  const run = async (line: string, exitCode = 0): Promise<string> => {
    output.results.length = output.notes.length = 0;
    assertEquals(await runner.run(line), exitCode, line);
    return [...output.results, ...output.notes].join("\n");
  };

  await using held = await clerk.lock("report", { leaseMs: 600_000 });
  assertMatch(
    await run("locks show report"),
    new RegExp(`^Lock "report" is held with token ${held.token}, for \\d+ ms`),
  );
  assertMatch(await run(`locks release report ${held.token + 1}`, 1), /^Not released/);
  assertMatch(await run("locks release report", 2), /locks release <name> <token>/);
  assertMatch(await run("locks release report 0", 2), /give the fencing token/);
  assertEquals(JSON.parse(await run("locks show --json report")).token, held.token);
  await run(`locks release report ${held.token}`);
  assertEquals(await run("locks show report"), 'Lock "report" is free');

  const election = clerk.election("scheduler", { leaseMs: 600_000 });
  await using first = await election.campaign("host-1");
  assertMatch(await run("locks show election/scheduler"), /the leader is "host-1"$/);
  const next = election.campaign("host-2");
  await run(`locks release election/scheduler ${first.token}`);
  await using _second = await next;
  assertEquals(JSON.parse(await run("locks show --json election/scheduler")).value, "host-2");
});
