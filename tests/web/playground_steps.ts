/**
 * What a user does in the playground with the mouse and the keyboard. `site_controls_long_test.ts` runs these steps.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import type { Point } from "../../web/common/actions.ts";
import type { BrowserPage } from "../runtimes/browser_page.ts";
import { until } from "../support/until.ts";
import { literal, type, untilValue } from "./page_steps.ts";

/** Returns the moment that the playground shows after its next frames, in milliseconds. */
async function shownMs(page: BrowserPage): Promise<number> {
  await page.frames();
  return Number(await page.evaluate("line.value"));
}

/** Opens a scene, and plays it at full speed. */
async function start(page: BrowserPage, site: string, id = "live"): Promise<void> {
  await page.open(`${site}/docs/playground/index.html#${id}`);
  await page.untilText("#play", /^Pause$/);
  await page.evaluate("speed.value = 4");
  if (id === "live") await page.untilText("#tally", /acknowledged/);
}

async function pause(page: BrowserPage): Promise<void> {
  await page.click("#play");
  await page.untilText("#play", /^Play$/);
}

/** Returns a point on the first element that matches `selector` where nothing covers it, or null. */
async function pointOn(page: BrowserPage, selector: string): Promise<Point | null> {
  return await page.evaluate(`((element) => {
    if (element === null) return null;
    const { x, y, width, height } = element.getBoundingClientRect();
    return [0.5, 0.4, 0.6, 0.3, 0.7].map((share) => ({ x: x + width * share, y: y + height * share }))
      .find(({ x, y }) => element.contains(document.elementFromPoint(x, y))) ?? null;
  })(document.querySelector(${literal(selector)}))`) as Point | null;
}

async function stepAfterPause(page: BrowserPage, site: string): Promise<void> {
  await start(page, site);
  await pause(page);
  for (let steps = 0; steps < 12; steps++) {
    const beforeMs = await shownMs(page);
    await page.click("#forward");
    await until(`a step from ${beforeMs} ms`, async () => await shownMs(page) > beforeMs);
  }
  assertEquals(await page.evaluate("past.hidden"), true);
}

async function replayScene(page: BrowserPage, site: string): Promise<void> {
  for (const [id, control] of [["election", '[data-scene="election"]'], ["nodes-3", '[href="#nodes-3"]']] as const) {
    await start(page, site, id);
    await pause(page);
    await page.click(control);
    await page.untilText("#play", /^Pause$/);
  }
}

async function cutLink(page: BrowserPage, site: string): Promise<void> {
  await start(page, site);
  await pause(page);
  await page.frames();
  const point = await pointOn(page, "#stage .link");
  assert(point !== null);
  await page.pointAt(point);
  await page.whilePressed(() => page.frames());
  await page.untilText("#stage .link title", /^n1 and n2: cut$/);
}

async function holdPicture(page: BrowserPage, site: string): Promise<void> {
  await start(page, site);
  const point = await pointOn(page, '[data-node="n3"] .body');
  assert(point !== null);
  await page.pointAt(point);
  await page.whilePressed(async () => {
    await page.frames();
    const picture = await page.evaluate("stage.innerHTML");
    await page.frames();
    assert(picture === await page.evaluate("stage.innerHTML"), "the picture has changed under the pointer");
  });
  await page.untilText("#stage .node.off .name", /^n3$/);
}

async function seekWhilePlaying(page: BrowserPage, site: string): Promise<void> {
  // Whether a click meets the simulation at work is a matter of chance, so there are several.
  await start(page, site);
  const [time = ""] = await page.untilText("#notes li:last-child button", /^[\d.]+/);
  for (let round = 0; round < 6; round++) {
    await page.click("#line", 0.2);
    await page.frames();
    assert(await page.evaluate("line.value - line.min < (line.max - line.min) / 2"), "the seek was lost");
    await page.click("#mend");
    await page.click("#notes li:last-child button");
    assertEquals((await shownMs(page) / 1000).toFixed(2), time);
    await page.click("#mend");
  }
}

async function actInThePast(page: BrowserPage, site: string): Promise<void> {
  await start(page, site);
  const [leader = ""] = await page.untilText("#stage .node.leader .name", /^n\d$/);
  await page.click("#kill");
  await page.untilText("#stage .node.off .name", new RegExp(leader));
  await pause(page);
  await page.click("#notes li:last-child button");
  const pastMs = await shownMs(page);
  const isRefused = async (): Promise<void> => {
    assertEquals([await shownMs(page), await page.texts("#play")], [pastMs, ["Play"]]);
    await page.untilText("#refusal", /the past cannot be changed/);
    await page.evaluate(`refusal.textContent = ""`);
  };
  await page.click(`[data-node="${leader}"] .body`);
  await isRefused();

  await until("the pointer on a message", async () => {
    await page.click("#forward");
    // Until the next frame, the picture has the messages from before the step.
    await page.frames();
    const point = await pointOn(page, "#stage .message:not(.lost)");
    if (point !== null) await page.pointAt(point);
    return point !== null;
  });
  await page.whilePressed(() => page.pointAt({ x: 5, y: 5 }).then(() => page.frames()));
  await page.untilText("#refusal", /the past cannot be changed/);

  await page.click("#present");
  await untilValue(page, "past.hidden", true);
  assertEquals(await page.texts("#stage .node.off .name"), [leader]);
}

async function seePendingCall(page: BrowserPage, site: string): Promise<void> {
  await start(page, site, "nodes-3");
  for (const name of ["n1", "n2"]) await page.click(`[data-node="${name}"] .body`);
  await page.evaluate("speed.value = 0");
  await page.click("#send");
  await page.untilText("#client", /Waiting for the answer to put color blue/);
  await page.click("#mend");
  await page.evaluate("speed.value = 4");
  await page.untilText("#call", /^put color blue: done$/);
}

async function pauseBySpace(page: BrowserPage, site: string): Promise<void> {
  await start(page, site);
  await page.click("#kill");
  await page.press(":focus, body:not(:focus-within)", "Space");
  await page.untilText("#play", /^Play$/);
  await page.press('[data-scene="election"]', "Enter");
  await page.untilText("#play", /^Pause$/);
  await page.press('[data-scene="election"]', "Space");
  await page.frames();
  assertEquals(await page.texts("#play"), ["Play"]);
}

async function followOnPhone(page: BrowserPage, site: string): Promise<void> {
  await page.resize(390, 700);
  await start(page, site, "partition");
  await page.click("#mend");
  await page.untilText("#story", /the scene has stopped/);
  assert(
    await page.evaluate(
      "story.offsetHeight > 0 && story.getBoundingClientRect().top - stage.getBoundingClientRect().bottom < 20",
    ),
  );
  await type(page, "command", `put ${"k".repeat(200)} value`);
  await page.click("#send");
  await page.untilText("#call", /: done$/);
  await page.untilText("#stage .entry .name", /^….*value$/);
  assert(await page.evaluate("document.documentElement.scrollWidth <= 390 && notes.scrollWidth <= notes.clientWidth"));
  await page.resize(1280, 720);
}

/** The steps, by what they show. `site` is the URL of the built site. */
export const playgroundSteps: Readonly<Record<string, (page: BrowserPage, site: string) => Promise<void>>> = {
  'each "Step" after "Pause" moves on': stepAfterPause,
  "a click on the current scene replays it": replayScene,
  "a click cuts the first link": cutLink,
  "nothing moves under a pressed pointer": holdPicture,
  "a seek during playback shows that moment": seekWhilePlaying,
  "a rewound view refuses changes, and says why": actInThePast,
  "a call is shown while it is pending": seePendingCall,
  "Space pauses, and does not press the last button again": pauseBySpace,
  "on a phone, the story stands below the picture, and long text fits": followOnPhone,
};
