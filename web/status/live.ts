/// <reference lib="dom" />
/**
 * The status page of a live cluster: polls the node that serves it once a second, and renders the result.
 *
 * @module
 */
import { byId, html, setAttributes, setText } from "../common/elements.ts";
import { Curve } from "./curve.ts";
import {
  callRateBetween,
  changesBetween,
  cutLinks,
  frameOf,
  keyCountOf,
  leaderNameOf,
  problemOf,
  statisticsOf,
  summaryOf,
  type Verdict,
  verdictOf,
} from "./live_view.ts";
import { describeRole, Stage, termClass } from "../common/stage.ts";
import { emptyTape } from "../common/tape.ts";
import type { ClusterStatus } from "../../raft/server/status.ts";

/** Delay between a response and the next request, in milliseconds. */
const pollIntervalMs = 1_000;
/**
 * Request timeout, after which the node counts as unreachable. Before the node responds, it asks the other members for
 * their status, so the timeout allows for that wait.
 */
const timeoutMs = 5_000;
/** Maximum number of lines in the list of events, such as leader changes. */
const listedNotes = 100;

const main = byId("cluster", HTMLElement);
const state = byId("state", HTMLParagraphElement);
const notes = byId("notes", HTMLOListElement);
const curve = new Curve(byId("curve", SVGSVGElement));

let shown: ClusterStatus | null = null;
let tape = emptyTape([]);
let stage: Stage | null = null;
/** Time of the node's last response. */
let lastResponse = new Date();

function note(text: string): void {
  const now = new Date();
  const time = html("time", { datetime: now.toISOString() }, now.toLocaleTimeString());
  notes.prepend(html("li", {}, time, " ", text));
  while (notes.children.length > listedNotes) notes.lastElementChild?.remove();
}

function showVerdict({ text, kind }: Verdict): void {
  setText(state, text);
  setAttributes(state, { class: kind });
}

function drawStage(cluster: ClusterStatus): void {
  const names = cluster.members.map(({ id }) => id);
  if (stage === null || names.join() !== tape.nodes.join()) {
    stage?.close();
    tape = emptyTape(names);
    stage = new Stage(byId("stage", SVGSVGElement), tape, null);
  }
  for (const member of cluster.members) tape.frames[member.id]?.splice(0, 1, frameOf(member));
  tape.cuts.splice(0, 1, { atMs: 0, links: cutLinks(cluster) });
  stage.draw(0);
}

function drawNodes(cluster: ClusterStatus): void {
  byId("nodes", HTMLElement).replaceChildren(...cluster.members.map((member) => {
    const frame = frameOf(member);
    const isOn = frame.power === "on";
    const state = isOn && frame.term > 0 ? `${describeRole(frame)}, term ${frame.term}` : describeRole(frame);
    const role = cluster.nonVoters?.includes(member.id) ? `non-voter, ${state}` : state;
    const problem = problemOf(member);
    const statistics = member.kind === "up" ? statisticsOf(member.status, cluster) : [];
    return html(
      "article",
      { class: isOn ? `${frame.role} ${termClass(frame.term)}` : "off" },
      html("h2", {}, member.id, " ", html("span", {}, role)),
      html("p", { class: "address" }, member.address),
      ...(problem === "" ? [] : [html("p", { class: "bad" }, problem)]),
      html("dl", {}, ...statistics.flatMap(([name, value]) => [html("dt", {}, name), html("dd", {}, value)])),
    );
  }));
}

function drawLoad(cluster: ClusterStatus): void {
  const keys = keyCountOf(cluster);
  byId("store", HTMLElement).hidden = keys === null;
  setText(byId("keys", HTMLElement), keys?.toLocaleString("en") ?? "");
  const rate = shown === null ? null : callRateBetween(shown, cluster);
  if (rate === null) return;
  setText(byId("rate", HTMLElement), Math.ceil(rate).toLocaleString("en"));
  const peak = Math.ceil(curve.add(cluster.atMs, rate)).toLocaleString("en");
  setText(byId("peak", HTMLElement), `Last two minutes; peak ${peak}`);
}

function linkToKeys(apiUrl = ""): void {
  const url = URL.parse(apiUrl);
  // An API that listens on all addresses is reached under the same name as this page.
  if (url?.hostname === "0.0.0.0" || url?.hostname === "[::]") url.hostname = location.hostname;
  setAttributes(byId("browser", HTMLElement), { href: url?.href ?? null, hidden: url === null });
}

function showHeadline(text: string, clusterName = shown?.clusterName): void {
  document.title = clusterName === undefined ? text : `${text}: ${clusterName}`;
  setText(byId("title", HTMLHeadingElement), text);
}

function show(cluster: ClusterStatus): void {
  showHeadline(summaryOf(cluster), cluster.clusterName);
  setText(byId("seen", HTMLElement), `Cluster ${cluster.clusterName}, as ${cluster.self} sees it`);
  setText(byId("leader", HTMLElement), leaderNameOf(cluster) ?? "No");
  main.hidden = false;
  drawLoad(cluster);
  drawStage(cluster);
  drawNodes(cluster);
  const changes = shown === null ? [verdictOf(cluster).text] : changesBetween(shown, cluster);
  for (const text of changes) note(text);
  shown = cluster;
}

/**
 * Polls the node and returns the verdict. If the node returns no status, the last status stays on the page, dimmed.
 */
async function poll(): Promise<Verdict> {
  const name = shown?.self ?? `The node at ${location.host}`;
  try {
    const response = await fetch("status.json", { signal: AbortSignal.timeout(timeoutMs) });
    main.classList.toggle("old", !response.ok);
    lastResponse = new Date();
    if (!response.ok) {
      showHeadline(`${name} has no status yet`);
      return { text: `${name} has no status yet: ${await response.text()}`, kind: "bad" };
    }
    const cluster: ClusterStatus & { readonly apiUrl?: string } = await response.json();
    linkToKeys(cluster.apiUrl);
    show(cluster);
    return verdictOf(cluster);
  } catch {
    main.classList.add("old");
    showHeadline(`${name} does not answer`);
    const since = `${name} has not answered since ${lastResponse.toLocaleTimeString()}.`;
    const next = "The others may be healthy: open the page of another node.";
    return {
      text: shown === null ? `${since} ${next}` : `${since} Its last report is shown below. ${next}`,
      kind: "bad",
    };
  }
}

for (;;) {
  showVerdict(await poll());
  await new Promise((resolve) => setTimeout(resolve, pollIntervalMs));
  // Do not poll while the page is hidden.
  while (document.hidden) {
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }
}
