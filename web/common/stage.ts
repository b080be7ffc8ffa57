/// <reference lib="dom" />
/**
 * The stage: a drawing of a cluster at one moment, with its nodes in a ring, their links, and the messages in flight.
 *
 * @module
 */
import type { Point, StageActions } from "./actions.ts";
import { setAttributes, setText, svg } from "./elements.ts";
import { MessageMarks } from "./message_marks.ts";
import { EntryMark } from "./entry_mark.ts";
import { latest, linkName, type NodeFrame, type Tape } from "./tape.ts";

const nodeRadius = 26;
const timerRadius = 33;
const timerLength = 2 * Math.PI * timerRadius;
/**
 * Distance from a candidate's center to the marks that show its votes. Each mark lies in the direction of the node that
 * cast the vote.
 */
const voteRadius = 43;
/** Always the same array, because another one rebuilds the links, and a rebuilt link loses a click in progress. */
const noCuts: readonly string[] = [];

interface NodeMarks {
  readonly group: SVGGElement;
  readonly timer: SVGCircleElement;
  readonly role: SVGTextElement;
  readonly votes: SVGGElement;
  frame: NodeFrame | undefined;
}

const roleNames = { follower: "follower", preCandidate: "pre-candidate", candidate: "candidate", leader: "leader" };
const powerNames = { off: "no power", paused: "paused", silent: "no answer", stopped: "stopped" };

/** Describes a node's role or power state in a word or two. */
export function describeRole({ power, role }: NodeFrame): string {
  return power === "on" ? roleNames[role] : powerNames[power];
}

/** Returns the CSS class for a term's color. Terms cycle through six colors. */
export function termClass(term: number): string {
  return `term-${term % 6}`;
}

export class Stage {
  readonly #svg: SVGSVGElement;
  readonly #tape: Tape;
  readonly #actions: StageActions | null;
  readonly #links = svg("g");
  readonly #nodes = new Map<string, NodeMarks>();
  readonly #entry: EntryMark;
  readonly #messages: MessageMarks;
  readonly #resized: ResizeObserver;
  #places = new Map<string, Point>();
  #cut: readonly string[] | null = null;
  #drawnMs = 0;

  /** Draws into `element`, adapting to its size. */
  constructor(element: SVGSVGElement, tape: Tape, actions: StageActions | null) {
    this.#svg = element;
    this.#tape = tape;
    this.#actions = actions;
    this.#messages = new MessageMarks(actions, (name) => this.#place(name));
    this.#entry = new EntryMark(tape);
    const nodes = tape.nodes.map((name) => this.#makeNode(name));
    element.replaceChildren(this.#links, this.#entry.group, this.#messages.group, ...nodes);
    element.classList.toggle("single", nodes.length === 1);
    // Only the style sheet sizes the element. An observer that resizes its own target causes an error event, which would
    // end the playground's simulation.
    this.#resized = new ResizeObserver(() => {
      this.#arrange();
      this.draw(this.#drawnMs);
    });
    this.#resized.observe(element);
    this.#arrange();
  }

  /** Draws the cluster as it was at `ms`. */
  draw(ms: number): void {
    this.#drawnMs = ms;
    const cut = latest(this.#tape.cuts, ms)?.links ?? noCuts;
    if (cut !== this.#cut) this.#drawLinks(cut);
    for (const [name, marks] of this.#nodes) {
      const frame = latest(this.#tape.frames[name] ?? [], ms);
      if (frame === undefined) continue;
      if (frame !== marks.frame) this.#drawNode(name, marks, frame);
      const [fromMs, untilMs] = frame.timeout ?? [0, 0];
      const left = frame.power === "off" || untilMs <= fromMs
        ? 0
        : Math.min(1, Math.max(0, (untilMs - ms) / (untilMs - fromMs)));
      marks.timer.style.strokeDashoffset = `${timerLength * (1 - left)}`;
    }
    this.#entry.draw(ms);
    this.#messages.draw(this.#tape, ms);
  }

  /** Stops observing the element's size. */
  close(): void {
    this.#resized.disconnect();
  }

  #place(name: string): Point {
    return this.#places.get(name) ?? { x: 0, y: 0 };
  }

  /** Lays out the nodes. One SVG unit is one CSS pixel, so that text has the same size as on the rest of the page. */
  #arrange(): void {
    const width = Math.max(280, this.#svg.clientWidth);
    const { nodes } = this.#tape;
    const height = this.#svg.clientHeight;
    setAttributes(this.#svg, { viewBox: `0 0 ${width} ${height}` });
    const across = Math.min(width / 2 - 55, 280);
    const down = (height - 104) / 2;
    // The angle of the lowest node. With an odd number of nodes, no node is at the very bottom of the ring, so the ring
    // is stretched until the lowest nodes use the full height.
    const lowest = 2 * Math.PI * Math.floor(nodes.length / 2) / nodes.length;
    this.#places = new Map(nodes.map((name, position) => {
      if (nodes.length === 1) return [name, { x: width / 2, y: height / 2 }];
      const angle = 2 * Math.PI * position / nodes.length;
      return [name, {
        x: width / 2 + across * Math.sin(angle),
        y: 44 + down * (1 - Math.cos(angle)) * 2 / (1 - Math.cos(lowest)),
      }];
    }));
    for (const [name, { group }] of this.#nodes) {
      const { x, y } = this.#place(name);
      setAttributes(group, { transform: `translate(${x.toFixed(1)} ${y.toFixed(1)})` });
    }
    const places = [...this.#places.values()];
    const middle = places.reduce((sum, { y }) => sum + y / places.length, 0);
    this.#entry.place({ x: width / 2, y: middle }, width < 480);
    for (const marks of this.#nodes.values()) marks.frame = undefined;
    this.#cut = null;
  }

  #makeNode(name: string): SVGGElement {
    const timer = svg("circle", {
      class: "timer",
      r: timerRadius,
      "stroke-dasharray": timerLength,
      transform: "rotate(-90)",
    });
    const role = svg("text", { class: "role", y: timerRadius + 17 });
    const votes = svg("g");
    const group = svg(
      "g",
      this.#actions === null ? { role: "img" } : { role: "button", tabindex: 0, "data-node": name },
      svg("title"),
      timer,
      svg("circle", { class: "body", r: nodeRadius }),
      svg("text", { class: "name", y: 5 }, name),
      role,
      votes,
    );
    this.#nodes.set(name, { group, timer, role, votes, frame: undefined });
    group.addEventListener("click", () => this.#actions?.power(name));
    group.addEventListener("keydown", (event) => this.#press(name, event));
    return group;
  }

  /**
   * Handles a key press on a node. Enter turns the node on or off. A digit cuts or restores the link to the node with
   * that number.
   */
  #press(name: string, event: KeyboardEvent): void {
    const other = this.#tape.nodes[Number(event.key) - 1];
    if (event.key === "Enter") this.#actions?.power(name);
    else if (other !== undefined && other !== name) this.#actions?.link(name, other);
    else return;
    event.preventDefault();
  }

  #drawNode(name: string, marks: NodeMarks, frame: NodeFrame): void {
    marks.frame = frame;
    const { power, role, term } = frame;
    const isOn = power === "on";
    setAttributes(marks.group, { class: `node ${isOn ? role : "off"} ${isOn && term > 0 ? termClass(term) : ""}` });
    const text = isOn && term > 0 ? `${describeRole(frame)}, term ${term}` : describeRole(frame);
    setText(marks.role, text);
    const action = power === "off"
      ? "Enter powers it on."
      : "Enter cuts its power; a digit cuts the link to that node.";
    const title = marks.group.querySelector("title");
    if (title !== null) setText(title, this.#actions === null ? `${name}: ${text}` : `${name}: ${text}. ${action}`);
    marks.votes.replaceChildren(
      ...Object.entries(role === "candidate" || role === "preCandidate" ? frame.votes : {})
        .filter(([voter]) => voter !== name)
        .map(([voter, isGranted]) => this.#vote(name, voter, isGranted)),
    );
  }

  #vote(candidate: string, voter: string, isGranted: boolean): SVGTextElement {
    const from = this.#place(candidate);
    const to = this.#place(voter);
    const distance = Math.hypot(to.x - from.x, to.y - from.y) || 1;
    const x = voteRadius * (to.x - from.x) / distance;
    const y = voteRadius * (to.y - from.y) / distance + 5;
    return svg("text", { class: isGranted ? "vote granted" : "vote refused", x, y }, isGranted ? "✓" : "✗");
  }

  #drawLinks(cut: readonly string[]): void {
    this.#cut = cut;
    const { nodes } = this.#tape;
    const pairs = nodes.flatMap((one, position) => nodes.slice(position + 1).map((other) => [one, other] as const));
    this.#links.replaceChildren(...pairs.map(([one, other]) => {
      const isCut = cut.includes(linkName(one, other));
      const from = this.#place(one);
      const to = this.#place(other);
      const ends = { x1: from.x, y1: from.y, x2: to.x, y2: to.y };
      const link = svg(
        "g",
        { class: isCut ? "link cut" : "link" },
        svg("title", {}, `${one} and ${other}: ${isCut ? "cut" : "connected"}`),
        svg("line", { class: "line", ...ends }),
        svg("line", { class: "handle", ...ends }),
      );
      link.addEventListener("click", () => this.#actions?.link(one, other));
      return link;
    }));
  }
}
