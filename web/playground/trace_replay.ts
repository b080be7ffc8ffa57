/// <reference lib="dom" />
/**
 * The trace replay page. It plays the recording (the tape) of a simulation run, which is embedded in the page. Playback
 * is initially paused at the end of the recording.
 *
 * @module
 */
import { byId, setText } from "../common/elements.ts";
import { Player } from "./player.ts";
import type { TraceReplay } from "../common/tape.ts";

const { title, text, rule, tape, endMs }: TraceReplay = JSON.parse(byId("film", HTMLScriptElement).text);
document.title = title;
setText(byId("title", HTMLHeadingElement), title);
setText(byId("text", HTMLParagraphElement), text);
setText(byId("rule", HTMLParagraphElement), rule);
const beginMs = Math.min(endMs, Math.max(0, ...Object.values(tape.frames).map(([first]) => first?.atMs ?? 0)));
const [, entry] = /\bentry (\d+)/.exec(text) ?? [];
const source = {
  tape,
  beginMs,
  endMs,
  actions: null,
  advance: null,
  marked: entry === undefined ? null : Number(entry),
};
new Player(source);
