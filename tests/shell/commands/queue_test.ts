import { assertEquals, assertLessOrEqual, assertMatch, assertStringIncludes } from "@std/assert";
import { Clerk, KvServer, MemoryPlatform, step } from "../../../mod.ts";
import { complete } from "../../../shell/repl/completion.ts";
import { LineRunner } from "../../../shell/repl/line_runner.ts";
import { until } from "../../support/until.ts";
import { fakeContext } from "../fakes.ts";
import { slow } from "../../support/slow.ts";

/** Returns a function that runs a line, checks its exit code, and returns what it prints. */
function promptOf(clerk: Clerk, { isTerminal = false, timeoutMs = null as number | null } = {}) {
  const { context, output } = fakeContext({ isTerminal, clerk });
  const runner = new LineRunner({ ...context, timeoutMs });
  return async (line: string, exitCode = 0): Promise<string> => {
    output.results.length = output.notes.length = 0;
    assertEquals(await runner.run(line), exitCode, line);
    return [...output.results, ...output.notes].join("\n");
  };
}

/** Adds failed jobs to the queue "mails". A job's data is also its error. */
async function addFailed(clerk: Clerk, jobs: Record<string, string>): Promise<void> {
  const mails = clerk.queue<string>("mails");
  const ids = await Promise.all(Object.entries(jobs).map(([id, data]) => mails.add(data, { id })));
  await using _worker = mails.work(({ data }) => Promise.reject(new Error(data)), { attempts: 1, onError() {} });
  await until(async () => (await mails.counts()).failed === ids.length);
}

Deno.test("queue counts, lists, retries and removes jobs", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const run = promptOf(clerk);
  await addFailed(clerk, { a: "full", b: "gone" });
  await clerk.queue("mails").add(null, { id: "c", delayMs: 3_600_000 });

  assertEquals(await run("queue counts mails"), "waiting\t0\ndelayed\t1\nrunning\t0\nfailed\t2");
  assertEquals(await run("queue failed mails"), 'a\t1\t"full"\tfull\nb\t1\t"gone"\tgone');
  assertEquals(await run("queue retry mails a"), "");
  assertEquals(await run("queue failed mails --json"), '{"id":"b","data":"gone","attempts":1,"error":"gone"}');
  assertMatch(await run("queue retry mails a", 1), /^Cannot retry job "a" of "mails": no failed job/);
  assertEquals(await run("queue remove --json mails b"), '{"queue":"mails","id":"b","ok":true}');
  assertMatch(await run("queue remove --json mails b", 1), /"ok":false}\nCannot remove job "b"/);
  await run("queue remove mails c");
  const counts = { queue: "mails", waiting: 1, delayed: 0, running: 0, failed: 0 };
  assertEquals(JSON.parse(await run("queue counts mails --json")), counts);
  assertEquals(await run("queue failed mails"), "");
});

Deno.test("queue counts --check fails for as long as a job is failed, and still prints the counts", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const run = promptOf(clerk);
  await addFailed(clerk, { a: "full" });
  assertMatch(
    await run("queue counts mails --check", 1),
    /failed\t1\nThe queue "mails" has 1 failed job; see: queue failed/,
  );
  assertMatch(await run("queue counts mails --check --json", 1), /^{"queue":"mails",.*"failed":1}\n/);
  await run("queue counts other --check");
  assertMatch(await run("queue retry mails a --check", 2), /only queue counts takes --check/);
  await run("queue retry mails a");
  assertEquals(await run("queue counts mails --check"), "waiting\t1\ndelayed\t0\nrunning\t0\nfailed\t0");
});

slow.test("queue retry --all retries each failed job once, and names one that it cannot read", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const run = promptOf(clerk);
  await addFailed(clerk, Object.fromEntries(Array.from({ length: 40 }, (_, at) => [`job-${at}`, "full"])));
  await clerk.put("mails/@jobs/job-1", "{");
  const mails = clerk.queue("mails");
  const failsAgain = mails.work((job) => job.fail("again"), { onError() {} });
  assertMatch(await run("queue retry mails --all", 1), /^39\nCannot retry 1 of the jobs, such as "job-1"/);
  await mails.drained();
  await failsAgain.close();
  await run("queue remove mails job-1");
  assertEquals(await run("queue retry --all --json mails"), '{"queue":"mails","retried":39}');
  assertEquals(await mails.counts(), { waiting: 39, delayed: 0, running: 0, failed: 0 });
  assertEquals(await run("queue retry mails --all"), "0");
  assertMatch(await run("queue retry mails job-2 --all", 2), /queue retry <name> --all/);
  assertMatch(await run("queue remove mails --all", 2), /only queue retry takes --all/);
});

Deno.test("queue failed prints one line for each job, whatever the job contains", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const inTerminal = promptOf(clerk, { isTerminal: true });
  assertEquals(await inTerminal("queue failed mails"), "No failed jobs");
  const long = "x".repeat(300);
  await addFailed(clerk, { "a\tb": "\x1b[2J\nc", long, unreadable: "gone" });
  await clerk.put("mails/@jobs/unreadable", "{");

  const lines = (await promptOf(clerk)("queue failed mails")).split("\n");
  assertEquals(lines.map((line) => line.split("\t").length), [4, 4, 4]);
  const [, escaped = "", shortened = "", unreadable = ""] = (await inTerminal("queue failed mails")).split("\n");
  assertMatch(escaped, /^"a\\tb" +1 +"\\u001b\[2J\\nc" +\\x1b\[2J c$/);
  assertLessOrEqual(shortened.length, 100);
  assertMatch(unreadable, /^unreadable +1 +gone$/);
  assertStringIncludes(await inTerminal("queue failed mails --wide"), `"${long}"  ${long}`);
  assertMatch(await inTerminal("queue counts mails"), /^failed +3$/m);
  assertEquals(await inTerminal('queue retry mails "a\\tb"'), "ok");
});

Deno.test("queue explains wrong usage, and times out without a server", async () => {
  await using clerk = new Clerk(["127.0.0.1:1"], { network: new MemoryPlatform().network, timeoutMs: Infinity });
  const run = promptOf(clerk, { timeoutMs: 5 });
  assertMatch(await run("queue mails", 2), /use counts, failed, retry, remove/);
  assertMatch(await run("queue retry mails", 2), /queue retry <name> <id>/);
  assertMatch(await run("queue counts mails a", 2), /queue counts <name>/);
  assertMatch(await run("queue counts a/@b", 1), /^Cannot open the queue/);
  assertMatch(await run("queue failed mails", 1), /^Cannot list the failed jobs: no answer within 5 ms/);
  assertMatch(await run("queue retry mails a", 1), /the retry was not carried out/);
  assertEquals(complete("queue re", [])[0], ["remove ", "retry "]);
});

slow.test("export and import copy the jobs of each state, and each then counts once", async () => {
  await using source = await KvServer.inMemory();
  await using sourceClerk = source.clerk();
  const original = sourceClerk.queue("mails");
  await addFailed(sourceClerk, { failed: "full" });
  await original.add("r", { id: "running" });
  const mayEnd = Promise.withResolvers<void>();
  await using _busy = original.work(() => mayEnd.promise);
  using _end = { [Symbol.dispose]: mayEnd.resolve };
  await until(async () => (await original.counts()).running === 1);
  await original.add("w", { id: "waiting" });
  await original.add("d", { id: "delayed", delayMs: 3_600_000 });
  const path = await Deno.makeTempFile();
  await using _file = { [Symbol.asyncDispose]: () => Deno.remove(path) };
  await Deno.writeTextFile(path, await promptOf(sourceClerk)("export"));

  await using target = await KvServer.inMemory();
  await using clerk = target.clerk();
  const run = promptOf(clerk);
  await run(`import ${JSON.stringify(path)}`);
  assertEquals(await run("queue counts mails"), "waiting\t1\ndelayed\t1\nrunning\t1\nfailed\t1");
  await run("queue retry mails failed");
  await target.advanceClock(3_600_000);
  await using worker = clerk.queue("mails").work(
    ({ id, data, attempt, complete }) => complete({ then: [step.append(id, `${data}#${attempt}`)] }),
    { backoffMs: 0, onError() {} },
  );
  await until(async () => await clerk.count({ prefix: "mails/@jobs/" }) === 0);
  await worker.close();
  const stored = (await clerk.range()).entries.map(({ key, value }) => `${key}=${value}`);
  assertEquals(stored, ["delayed=d#1", "failed=full#1", "running=r#2", "waiting=w#1"]);
});
