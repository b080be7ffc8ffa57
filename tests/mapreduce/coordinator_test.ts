/**
 * Tests the coordinator's state machine one command at a time, with a manual clock.
 */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import type { Counters } from "../../mapreduce/context.ts";
import { CoordinatorMachine, CoordinatorServer } from "../../mapreduce/coordinator/coordinator.ts";
import { maxCounters, maxLosses, maxMaps, maxMessageCharacters, maxReduces } from "../../mapreduce/limits.ts";
import type { AttemptId, Command, CommandResult, JobSpec } from "../../mapreduce/protocol/protocol.ts";
import { type JobStatus, statusFrom } from "../../mapreduce/protocol/status.ts";
import { decodeCbor, encodeCbor } from "../../raft/common/encoding/cbor.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import { slow } from "../support/slow.ts";

const leaseMs = 10_000;

/** A coordinator's state machine, and the current time (`nowMs`) that is passed to it with each command. */
class CoordinatorFixture {
  machine = new CoordinatorMachine();
  nowMs = 1_000_000;
  #sequence = 0;

  do(command: Command): CommandResult {
    return this.machine.apply(command, { sequence: ++this.#sequence, clusterTimeMs: this.nowMs });
  }

  submit(changes: Partial<JobSpec> = {}): CommandResult {
    return this.do({ kind: "submit", spec: { ...spec, ...changes } });
  }

  /** Claims a task. Returns the id of the attempt, or the kind of the result if no task was granted. */
  claim(worker: string, job: string | null = null): AttemptId | string {
    const result = this.do({ kind: "claim", worker, job });
    return result.kind === "task" ? result.grant.id : result.kind;
  }

  /** Claims a task; fails if there is none. */
  task(worker: string): AttemptId {
    const id = this.claim(worker);
    if (typeof id === "string") throw new Error(`expected a task for ${worker}, got ${id}`);
    return id;
  }

  complete(id: AttemptId, counters: Counters = []): boolean {
    const result = this.do({ kind: "complete", id, counters });
    return result.kind === "noted" && result.isWanted;
  }

  /** Executes `count` tasks. */
  work(count: number, worker = "w1"): void {
    for (let done = 0; done < count; done++) assert(this.complete(this.task(worker)));
  }

  status(job = spec.job): JobStatus {
    const [status] = this.machine.query({ job }).jobs;
    if (status === undefined) throw new Error(`${job} is not known`);
    return status;
  }
}

const spec: JobSpec = {
  job: "j1",
  module: "file:///job.ts",
  moduleHash: "",
  inputDirectory: "/in",
  maps: 3,
  reduces: 2,
  workDirectory: "/out.working",
  outputDirectory: "/out",
  parameters: [],
  leaseMs,
};

function started(changes: Partial<JobSpec> = {}): CoordinatorFixture {
  const world = new CoordinatorFixture();
  assertEquals(world.submit(changes), { kind: "submitted" });
  return world;
}

Deno.test("coordinator: hands out the map tasks first, then the reduce tasks, and finally the publish task", () => {
  const world = started();
  const ids: string[] = [];
  for (let id = world.claim("w1"); typeof id !== "string"; id = world.claim("w1")) {
    ids.push(`${id.task} ${id.index} ${id.attempt}`);
    assert(world.complete(id));
  }
  assertEquals(ids, ["map 0 1", "map 1 1", "map 2 1", "reduce 0 1", "reduce 1 1", "publish 0 1"]);
  assertEquals(world.claim("w1"), "noJob");
  const { phase, mapsDone, reducesDone, attempts, repeated } = world.status();
  assertEquals([phase, mapsDone, reducesDone, attempts, repeated], ["done", 3, 2, 6, 0]);
});

Deno.test("coordinator: no reduce task is handed out until every map task is done", () => {
  const world = started();
  const ids = ["w1", "w2", "w3"].map((worker) => world.task(worker));
  assertEquals(world.claim("w4"), "wait");
  for (const id of ids) world.complete(id);
  assertEquals(world.task("w4").task, "reduce");
});

Deno.test("coordinator: a worker that repeats its claim after a lost reply gets the same attempt again", () => {
  const world = started();
  const id = world.task("w1");
  assertEquals(world.task("w1"), id);
  assertEquals(world.status().attempts, 1);
});

Deno.test("coordinator: a task is reassigned when its lease expires, but not if the lease was renewed", () => {
  const world = started({ maps: 2 });
  const [silent, alive] = [world.task("w1"), world.task("w2")];
  world.nowMs += leaseMs - 1;
  assertEquals(world.do({ kind: "renew", id: alive, isStuck: false }), { kind: "noted", isWanted: true });
  assertEquals(world.claim("w3"), "wait");
  world.nowMs += 1;
  assertEquals(world.task("w3"), { ...silent, attempt: 2, worker: "w3" });
  assertEquals(world.status().lost, 1);
});

Deno.test("coordinator: the task of a stuck attempt is reassigned, but the stuck attempt may still finish first", () => {
  const world = started({ maps: 1, reduces: 1 });
  const stuck = world.task("w1");
  assertEquals(world.do({ kind: "renew", id: stuck, isStuck: true }), { kind: "noted", isWanted: true });
  assertStringIncludes(world.status().problem, "map task 0, attempt 1 by w1: it has shown no progress for 10000 ms");
  assertEquals(world.task("w2"), { ...stuck, attempt: 2, worker: "w2" });
  world.do({ kind: "renew", id: stuck, isStuck: false });
  assertEquals(world.status().running.map(({ worker }) => worker), ["w2"]);
  assert(world.complete(stuck));
  assertEquals(world.status().lost, 1);
});

Deno.test("coordinator: the task of a worker that has exited is released immediately", () => {
  const world = started();
  const [lost, kept] = [world.task("w1"), world.task("w2")];
  world.do({ kind: "gone", worker: "w1", message: "it ran out of memory" });
  assertEquals(world.task("w3"), { ...lost, attempt: 2, worker: "w3" });
  assertEquals(world.task("w2"), kept);
  const { lost: losses, problem } = world.status();
  assertEquals([losses, problem], [1, "map task 0, attempt 1 by w1: it ran out of memory"]);
});

Deno.test("coordinator: a task's counters are added to the totals only once, however often the task is executed", () => {
  const world = started({ maps: 1, reduces: 1 });
  const first = world.task("w1");
  world.nowMs += leaseMs;
  const second = world.task("w2");
  assert(world.complete(second, [["lines", 7], ["odd", 1]]));
  assert(!world.complete(first, [["lines", 7], ["odd", 1]]));
  world.do({ kind: "missing", id: world.task("w1"), map: 0, mapAttempt: 2 });
  assert(world.complete(world.task("w1"), [["lines", 7], ["odd", 1]]));
  assert(world.complete(world.task("w1"), [["lines", 3]]));
  assertEquals(world.status().counters, [["lines", 10], ["odd", 1]]);
});

Deno.test("coordinator: a job fails if its tasks together have too many counters", () => {
  const world = started();
  const counters = (task: number): Counters =>
    Array.from({ length: maxCounters }, (_, index) => [`${task}-${index}`, 1]);
  assert(world.complete(world.task("w1"), counters(0)));
  world.complete(world.task("w1"), counters(1));
  assertEquals(world.status().phase, "failed");
  assertStringIncludes(world.status().message, "more than 64 counters together (0-0, 0-1, 0-2, …)");
});

Deno.test("coordinator: only the first attempt to complete counts", () => {
  const world = started({ maps: 1, reduces: 1 });
  const first = world.task("w1");
  world.nowMs += leaseMs;
  const second = world.task("w2");
  assert(world.complete(first), "the attempt whose lease has expired completes first");
  assert(!world.complete(second));
  assert(world.complete(first), "reported again, because the answer was lost");
  assertEquals(world.do({ kind: "renew", id: second, isStuck: false }), { kind: "noted", isWanted: false });
  const reduce = world.do({ kind: "claim", worker: "w1", job: null });
  assertEquals(reduce.kind === "task" ? reduce.grant.sources : null, [1]);
});

Deno.test("coordinator: code that throws three times fails the job; a repeated report counts once", () => {
  const world = started();
  for (let attempt = 1; attempt <= 3; attempt++) {
    const id = world.task("w1");
    assertEquals([id.index, id.attempt], [0, attempt]);
    for (let report = 0; report < 2; report++) world.do({ kind: "fail", id, message: `stack ${attempt}` });
  }
  const { phase, message, failed } = world.status();
  assertEquals([phase, failed], ["failed", 3]);
  assertStringIncludes(message, "map task 0 has failed three times");
  assertStringIncludes(message, "stack 3");
  assertEquals(world.claim("w1"), "noJob");
});

Deno.test("coordinator: a task that keeps killing its workers fails the job", () => {
  const world = started({ maps: 1 });
  for (let loss = 0; loss < maxLosses; loss++) {
    world.task(`w${loss}`);
    world.nowMs += leaseMs;
  }
  assertEquals(world.claim("w"), "noJob");
  assertStringIncludes(world.status().message, `lost ${maxLosses} times`);
});

Deno.test("coordinator: a map task whose output is missing is executed again only once, even if several reduce tasks report the loss", () => {
  const world = started();
  world.work(3);
  const [reader, other] = [world.task("w1"), world.task("w2")];
  for (const id of [reader, other]) world.do({ kind: "missing", id, map: 1, mapAttempt: 1 });
  const again = world.task("w1");
  assertEquals([again.task, again.index, again.attempt], ["map", 1, 2]);
  assertEquals(world.claim("w2"), "wait");
  world.complete(again);
  world.do({ kind: "missing", id: reader, map: 1, mapAttempt: 1 });
  const reduce = world.do({ kind: "claim", worker: "w1", job: null });
  assertEquals(reduce.kind === "task" ? reduce.grant.sources : null, [1, 2, 1]);
});

Deno.test("coordinator: jobs run in order; submitting is idempotent; a cancelled job counts as failed", () => {
  const world = started();
  world.work(1);
  assertEquals(world.submit(), { kind: "submitted" });
  assertEquals(world.status().mapsDone, 1);
  world.submit({ job: "j2" });
  assertEquals(world.task("w1").job, "j1");
  world.do({ kind: "cancel", job: "j1" });
  assertEquals(world.task("w1").job, "j2");
  assertEquals(world.status("j1").phase, "failed");
});

Deno.test("coordinator: a worker restricted to one job waits until that job is submitted, and learns when the job has finished", () => {
  const world = started();
  assertEquals(world.claim("w1", "j2"), "wait");
  world.submit({ job: "j2" });
  const id = world.claim("w1", "j2");
  assertEquals(typeof id === "string" ? id : id.job, "j2");
  world.do({ kind: "cancel", job: "j2" });
  assertEquals(world.claim("w1", "j2"), "noJob");
});

Deno.test("coordinator: the number of jobs is limited, and finished jobs are evicted", () => {
  const world = new CoordinatorFixture();
  for (let job = 0; job < 16; job++) world.submit({ job: `j${job}` });
  assertEquals(world.submit({ job: "more" }).kind, "refused");
  world.do({ kind: "cancel", job: "j3" });
  assertEquals(world.submit({ job: "more" }).kind, "submitted");
  assertEquals(world.machine.query({ job: "j3" }).jobs, []);
});

Deno.test("coordinator: reports about unknown jobs and tasks are harmless", () => {
  const world = started();
  const id: AttemptId = { job: "other", task: "map", index: 0, attempt: 1, worker: "w1" };
  assert(!world.complete(id));
  assert(!world.complete({ ...id, job: "j1", index: 3 }));
  assert(!world.complete({ ...id, job: "j1" }), "an attempt that was never handed out");
  world.do({ kind: "missing", id: { ...id, job: "j1" }, map: 99, mapAttempt: 1 });
  assertEquals(world.status().attempts, 0);
});

Deno.test("coordinator: a snapshot taken at any moment restores the whole state", () => {
  const world = started();
  world.submit({ job: "j2" });
  for (let step = 0; step < 8; step++) {
    const copy = new CoordinatorMachine();
    const restoring = copy.restoring();
    for (const chunk of rechunked(world.machine.snapshot(), 7 + step)) restoring.push(chunk);
    restoring.end();
    assertEquals(copy.query({ job: null }), world.machine.query({ job: null }));
    // The copy continues in place of the original.
    world.machine = copy;
    if (step === 2) world.do({ kind: "fail", id: world.task("w1"), message: "once" });
    if (step === 3) world.task("w2");
    world.nowMs += 4000;
    world.work(1);
  }
  assertEquals(world.status().phase, "done");
});

/** Returns the same bytes, split differently. */
function* rechunked(chunks: Iterable<Uint8Array>, size: number): Generator<Uint8Array> {
  for (const chunk of chunks) {
    for (let start = 0; start < chunk.length; start += size) yield chunk.slice(start, start + size);
  }
}

/** Checks that the status and the snapshot survive encoding and decoding unchanged. */
function assertEncodable({ machine }: CoordinatorFixture): void {
  const status = machine.query({ job: null });
  assertEquals(statusFrom(decodeCbor(encodeCbor(status))), status);
  const copy = new CoordinatorMachine();
  const restoring = copy.restoring();
  for (const bytes of machine.snapshot()) restoring.push(bytes);
  restoring.end();
  assertEquals(copy.query({ job: null }), status);
}

Deno.test("coordinator: a long message of emoji is never truncated within a surrogate pair, whether the emoji start at an odd or an even offset", () => {
  const message = "😀".repeat(maxMessageCharacters / 2);
  for (const worker of ["w", "ww"]) {
    for (const kind of ["fail", "gone"] as const) {
      const world = started();
      while (world.status().phase !== "failed") {
        const id = world.task(worker);
        world.do(kind === "fail" ? { kind, id, message: `${worker}${message.slice(2)}` } : { kind, worker, message });
        assertEncodable(world);
      }
    }
  }
});

Deno.test("coordinator: the state can be restored from a snapshot even with the maximum lease duration", () => {
  const world = started({ leaseMs: Number.MAX_SAFE_INTEGER });
  const id = world.task("w1");
  assertEncodable(world);
  world.task("w1");
  assertEncodable(world);
  world.do({ kind: "renew", id, isStuck: false });
  assertEncodable(world);
});

slow.test("coordinator: a job is refused if its parameters and tasks do not fit into a snapshot", async () => {
  const parameters = (length: number): JobSpec["parameters"] => Array.from({ length }, (_, index) => [`${index}`, ""]);
  const largest = { maps: maxMaps, reduces: maxReduces };
  assertEncodable(started({ ...largest, parameters: parameters(2_900) }));
  assertEncodable(started({ parameters: parameters(21_000) }));
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const listen = "127.0.0.1:7001";
    const platform = simulation.process("n1").start();
    const server = await CoordinatorServer.start({
      id: "n1",
      listen,
      peers: { n1: listen },
      dataDir: "data",
      platform,
    });
    const submit = (changes: Partial<JobSpec>) =>
      server.client().execute({ kind: "submit", spec: { ...spec, ...changes } });
    for (const changes of [{ ...largest, parameters: parameters(9_000) }, { parameters: parameters(21_830) }]) {
      await assertRejects(() => submit(changes), Error, "fit alongside its tasks");
    }
    assertEquals(await submit({ parameters: parameters(21_000) }), { kind: "submitted" });
  });
});
