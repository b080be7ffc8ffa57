/// <reference lib="dom" />
/**
 * The playback controls: play, pause, step, and a timeline for seeking. The past is replayed from the tape (the
 * recording). When playback reaches the end of the tape, the player advances the live simulation, if there is one.
 *
 * @module
 */
import type { StageActions } from "../common/actions.ts";
import { byId, html, setAttributes, setText } from "../common/elements.ts";
import { Logs } from "./logs.ts";
import { Stage } from "../common/stage.ts";
import { countUntil, flightsAt, type Note, type Tape } from "../common/tape.ts";

/** What the player shows: a live simulation, or a trace replay (the recording of a finished simulation). */
export interface Source {
  /** What has happened so far. */
  readonly tape: Tape;
  /** The first moment that can be shown, in simulated milliseconds. */
  readonly beginMs: number;
  /** The last moment that can be shown: the end of the tape. */
  readonly endMs: number;
  /** The interactions available to the user, or null for a trace replay. */
  readonly actions: StageActions | null;
  /** Runs the simulation until `untilMs`. It is null for a trace replay. */
  readonly advance: ((untilMs: number) => Promise<void>) | null;
  /** The index of a log entry to highlight in the logs, or null. */
  readonly marked: number | null;
}

/** At playback speed 1, each message in flight stays visible for at least this many milliseconds of real time. */
const flightShownMs = 450;
/** Simulated milliseconds per real millisecond while no message is in flight. */
const idlePace = 0.15;
/**
 * One animation frame counts as at most this many milliseconds of real time. A background tab gets no animation frames.
 * Without this limit, playback would jump ahead when the user returns to the tab.
 */
const longestFrameMs = 50;
/** Maximum number of notes (lines in the list of events) shown. The user can seek back to see older notes. */
const listedNotes = 60;

export class Player {
  readonly #source: Source;
  readonly #stage: Stage;
  readonly #logs: Logs;
  readonly #timeline = byId("line", HTMLInputElement);
  readonly #speed = byId("speed", HTMLInputElement);
  readonly #play = byId("play", HTMLButtonElement);
  readonly #notes = byId("notes", HTMLOListElement);
  readonly #listening = new AbortController();
  #viewMs: number;
  #isPlaying = false;
  #isHeld = false;
  #isClosed = false;
  #frameMs = 0;
  #pace = idlePace;
  #listed: Note | undefined;
  /** The latest move. Moves take turns, because a simulation cannot run twice at once. */
  #moving = Promise.resolve();

  /** Starts paused at the end of `source`. */
  constructor(source: Source) {
    this.#source = source;
    this.#viewMs = source.endMs;
    const { actions } = source;
    const hold = (isHeld: boolean): void => {
      this.#isHeld = isHeld;
    };
    this.#stage = new Stage(byId("stage", SVGSVGElement), source.tape, actions === null ? null : { ...actions, hold });
    this.#logs = new Logs(byId("logs", HTMLTableElement), source.tape, source.marked);
    this.#notes.replaceChildren();
    this.#listen();
    requestAnimationFrame((nowMs) => this.#frame(nowMs));
  }

  /** The moment that is shown. */
  get viewMs(): number {
    return this.#viewMs;
  }

  /** Resumes or pauses playback. */
  set isPlaying(isPlaying: boolean) {
    this.#isPlaying = isPlaying;
    setText(this.#play, isPlaying ? "Pause" : "Play");
  }

  /** Shows another moment. */
  seek(ms: number): void {
    this.#viewMs = Math.max(this.#source.beginMs, Math.min(ms, this.#source.endMs));
  }

  /** Seeks to the end of the tape, where the user can interact with the cluster. */
  toEnd(): void {
    this.seek(Infinity);
  }

  /** Stops playback and removes the event listeners. */
  close(): void {
    this.#isClosed = true;
    this.#listening.abort();
    this.#stage.close();
  }

  #listen(): void {
    const { signal } = this.#listening;
    const toggle = (): void => {
      this.isPlaying = !this.#isPlaying;
    };
    this.#play.addEventListener("click", toggle, { signal });
    byId("forward", HTMLButtonElement).addEventListener("click", () => this.#step(1), { signal });
    byId("back", HTMLButtonElement).addEventListener("click", () => this.#step(-1), { signal });
    this.#timeline.addEventListener("input", () => {
      this.isPlaying = false;
      this.seek(Number(this.#timeline.value));
    }, { signal });
    document.addEventListener("keydown", (event) => {
      const { target } = event;
      if (event.key !== " " || (target instanceof Element && target.closest("input[type=text], button, a, summary"))) {
        return;
      }
      event.preventDefault();
      toggle();
    }, { signal });
  }

  async #frame(nowMs: number): Promise<void> {
    if (this.#isClosed) return;
    const passedMs = Math.min(nowMs - this.#frameMs, longestFrameMs);
    this.#frameMs = nowMs;
    if (this.#isPlaying && !this.#isHeld) {
      await this.#move(() => this.#advanceBy(passedMs * this.#currentPace() * 2 ** Number(this.#speed.value)));
    }
    this.#draw();
    requestAnimationFrame((nextMs) => this.#frame(nextMs));
  }

  #move(move: () => Promise<void>): Promise<void> {
    this.#moving = this.#moving.then(move);
    return this.#moving;
  }

  async #advanceBy(byMs: number): Promise<void> {
    const untilMs = this.#viewMs + byMs;
    const { advance } = this.#source;
    if (untilMs > this.#source.endMs) {
      if (advance === null) this.isPlaying = false;
      else await advance(untilMs);
    }
    this.seek(untilMs);
  }

  /**
   * Returns the playback pace, in simulated milliseconds per real millisecond. It is slow enough for the user to follow
   * the fastest message in flight. The pace drops immediately, but rises gradually.
   */
  #currentPace(): number {
    const durations = flightsAt(this.#source.tape, this.#viewMs).map(({ sentMs, endMs }) => endMs - sentMs);
    const wanted = durations.length === 0 ? idlePace : Math.min(idlePace, Math.min(...durations) / flightShownMs);
    this.#pace = wanted < this.#pace ? wanted : this.#pace + (wanted - this.#pace) * 0.1;
    return this.#pace;
  }

  /** Seeks to the next or previous moment at which something happens. */
  #step(direction: 1 | -1): void {
    this.isPlaying = false;
    const { tape, advance } = this.#source;
    void this.#move(async () => {
      let next = nextMoment(tape, this.#viewMs, direction);
      for (let tries = 0; direction === 1 && advance !== null && tries < 1_000; tries++) {
        // The arrival of a message in flight is known before the simulation has reached it.
        if (next !== null && next <= this.#source.endMs) break;
        await advance(this.#source.endMs + 1);
        next = nextMoment(tape, this.#viewMs, direction);
      }
      if (next !== null) this.seek(next);
    });
  }

  #draw(): void {
    const { tape, beginMs, endMs } = this.#source;
    this.#stage.draw(this.#viewMs);
    this.#logs.draw(this.#viewMs);
    setAttributes(this.#timeline, { min: beginMs, max: endMs });
    this.#timeline.value = String(this.#viewMs);
    const text = `${(this.#viewMs / 1000).toFixed(3)} s`;
    setText(byId("time", HTMLOutputElement), this.#viewMs < endMs ? `${text} of ${(endMs / 1000).toFixed(3)} s` : text);
    this.#listNotes(tape.notes);
  }

  /** Lists the latest notes up to the current moment, newest first. */
  #listNotes(notes: readonly Note[]): void {
    const count = countUntil(notes, ({ atMs }) => atMs, this.#viewMs);
    const newest = notes[count - 1];
    if (newest === this.#listed) return;
    this.#listed = newest;
    setText(byId("said", HTMLParagraphElement), newest?.text ?? "");
    const listed = notes.slice(Math.max(0, count - listedNotes), count).reverse();
    this.#notes.replaceChildren(...listed.map((note) => {
      const time = html("button", { type: "button", title: "Show this moment" }, `${(note.atMs / 1000).toFixed(2)} s`);
      time.addEventListener("click", () => {
        this.isPlaying = false;
        this.seek(note.atMs);
      });
      return html("li", { class: note.kind }, time, " ", note.text);
    }));
  }
}

/** Returns the nearest time after or before `ms` at which something happens, or null. */
function nextMoment(tape: Tape, ms: number, direction: 1 | -1): number | null {
  const times = [
    ...flightsAt(tape, ms).map(({ endMs }) => endMs),
    ...flightsAt(tape, ms).map(({ sentMs }) => sentMs),
  ];
  const lists = [...Object.values(tape.frames), tape.notes, tape.cuts];
  for (const list of lists) {
    const count = countUntil<{ readonly atMs: number }>(list, ({ atMs }) => atMs, ms);
    for (let at = count - 2; at <= count + 1; at++) times.push(list[at]?.atMs ?? ms);
  }
  const sent = countUntil(tape.flights, ({ sentMs }) => sentMs, ms);
  for (const flight of tape.flights.slice(Math.max(0, sent - 20), sent + 1)) times.push(flight.sentMs, flight.endMs);
  const candidates = times.filter((time) => direction * (time - ms) > 1e-6);
  if (candidates.length === 0) return null;
  return direction === 1 ? Math.min(...candidates) : Math.max(...candidates);
}
