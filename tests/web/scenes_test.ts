/**
 * Tests that the playground's scenes (scripted demos) show what their descriptions claim. The scenes run on the
 * production code, as they do in a browser.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { scenes } from "../../web/playground/scenes.ts";
import { startScript } from "../../web/playground/script.ts";
import { latest, newestEntry, type NodeFrame, termAt } from "../../web/common/tape.ts";
import { World } from "../../web/playground/world.ts";
import { slow } from "../support/slow.ts";

/** Plays a scene to its end. */
async function play(id: string): Promise<World> {
  const scene = scenes.find((one) => one.id === id);
  assert(scene !== undefined, `there is no scene ${id}`);
  const world = new World(scene.world);
  await world.simulation.run(async () => {
    await scene.prepare(world);
    world.tape.notes.length = 0;
    await scene.play(world);
  });
  return world;
}

/**
 * Finds the first note (a line of the scene's narration) that contains `text`. Returns each node's recorded state at
 * that time.
 */
function framesAt(world: World, text: string): NodeFrame[] {
  const note = world.tape.notes.find((one) => one.text.includes(text));
  assert(note !== undefined, `no note contains "${text}"`);
  return world.tape.nodes.map((name) => latest(world.tape.frames[name] ?? [], note.atMs)).filter((one) =>
    one !== undefined
  );
}

function countNotes(world: World, pattern: RegExp): number {
  return world.tape.notes.filter(({ text }) => pattern.test(text)).length;
}

slow.test("scene: a leader is elected, and replaced when it dies", async () => {
  using world = await play("election");
  assertEquals(countNotes(world, /leads term/), 2);
});

slow.test("scene: a split vote leaves a term without a leader", async () => {
  using world = await play("split-vote");
  const candidates = framesAt(world, "Two votes for each").filter(({ role }) => role === "candidate");
  assertEquals(candidates.length, 2);
  const [{ term } = { term: 0 }] = candidates;
  assertEquals(candidates.map((one) => one.term), [term, term]);
  assertEquals(countNotes(world, new RegExp(`leads term ${term}\\b`)), 0);
  assertEquals(countNotes(world, /leads term/), 1);
});

slow.test("scene: after a partition the old leader discards its uncommitted entries", async () => {
  using world = await play("partition");
  assert(countNotes(world, /discards/) >= 1);
  assertEquals(countNotes(world, /^get color: "green"/), 1);
});

slow.test("scene: in Figure 8, an uncommitted entry on a majority is overwritten", async () => {
  using world = await play("figure-8");
  const before = framesAt(world, "is on a majority");
  const index = Number(
    world.tape.notes.map(({ text }) => /^Entry (\d+) is on a majority/.exec(text)?.[1]).find(Boolean),
  );
  const holders = before.filter((frame) => termAt(frame, index) === 2);
  assert(holders.length >= 3);
  for (const { commit } of before) assert(commit < index, `entry ${index} is committed`);
  const note = world.tape.notes.find(({ text }) => text.includes("is on a majority"));
  const shown = newestEntry(world.tape, note?.atMs ?? 0);
  assertEquals([shown?.index, shown?.isSafe], [index, false]);
  const after = world.tape.nodes.map((name) => world.node(name)).filter((one) => one?.power === "on");
  for (const frame of after) {
    assert(frame !== undefined && frame.commit >= index);
    assertEquals(termAt(frame, index), 3);
  }
});

slow.test("scene: a lagging follower gets a snapshot", async () => {
  using world = await play("snapshot");
  assertEquals(countNotes(world, /has received a snapshot/), 1);
  assert(world.tape.flights.some(({ type }) => type === "InstallSnapshot"));
});

slow.test("live: a client continues when the leader is killed, and an entry is safe once a majority has it", async () => {
  using world = new World({ nodes: 5, seed: 1 });
  let writes = 0;
  await world.simulation.run(async () => {
    await world.until(() => world.leader !== null, "a leader");
    void world.keepWriting("visits", () => void writes++);
    const holders = new Set<string>();
    await world.until(() => {
      const entry = newestEntry(world.tape, world.nowMs);
      // Skip entries of earlier terms, because they can still be overwritten even if a majority has them.
      if (entry !== null && entry.term === world.node(world.leader ?? "")?.term) {
        holders.add(`${entry.holders.length > 2} ${entry.isSafe}`);
      }
      return writes >= 5;
    }, "five writes");
    assertEquals([...holders].sort(), ["false false", "true true"]);
    const dead = world.leader;
    world.killLeader();
    const before = writes;
    await world.until(() => writes > before + 5, "more writes");
    assert(world.leader !== dead);
    world.heal();
    await world.until(() => world.tape.nodes.every((name) => (world.node(name)?.commit ?? 0) > 10), "all nodes");
  });
});

slow.test("scene: it says when it has ended, and stops when the user takes over", async () => {
  const scene = scenes.find(({ id }) => id === "figure-8");
  assert(scene !== undefined);
  for (const isTakenOver of [false, true]) {
    using world = new World(scene.world);
    await world.simulation.run(async () => {
      await scene.prepare(world);
      const stop = startScript(scene, world);
      await world.until(() => countNotes(world, isTakenOver ? /^\(b\)/ : /The scene has ended/) > 0, "the story");
      stop();
      world.heal();
      await world.sleep(2_000);
      assertEquals(await world.put("x", "2"), "put x 2: done");
    });
    const story = world.tape.notes.filter(({ kind }) => kind === "story");
    assertMatch(story.at(-1)?.text ?? "", isTakenOver ? /^You have taken over/ : /^The scene has ended/);
    assertEquals(world.tape.nodes.filter((name) => world.node(name)?.power !== "on"), []);
  }
});

Deno.test("scenes: every function that a scene links to exists", async () => {
  for (const { source } of scenes) {
    const text = await Deno.readTextFile(new URL(`../../${source.file}`, import.meta.url));
    assert(
      new RegExp(`^(?:export function|function| ) *${source.name}\\(`, "m").test(text),
      `${source.name} in ${source.file}`,
    );
  }
});
