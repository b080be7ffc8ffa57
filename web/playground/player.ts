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
/** "Step" advances the simulation by this many milliseconds at a time, so it may show a moment that much earlier. */
const stepMs = 1;

export class Player {
  readonly #source: Source;
  readonly #stage: Stage;
  readonly #logs: Logs;
  readonly #timeline = byId("line", HTMLInputElement);
  readonly #speed = byId("speed", HTMLInputElement);
  readonly #play = byId("play", HTMLButtonElement);
  readonly #notes = byId("notes", HTMLOListElement);
  readonly #listening = new AbortController();
  readonly #items = new WeakMap<Note, HTMLLIElement>();
  #viewMs: number;
  /** The moment that is drawn. It stays behind {@link #viewMs} while the user holds the pointer down. */
  #drawnMs: number;
  #isRewound = false;
  #isPlaying = false;
  #isHeld = false;
  #isClosed = false;
  #frameMs = 0;
  #pace = idlePace;
  /** The newest note in the list; null until the list is drawn. */
  #listed: Note | undefined | null = null;
  /** The latest move. Moves take turns, because a simulation cannot run twice at once. */
  #moving = Promise.resolve();

  /** Starts paused at the end of `source`. */
  constructor(source: Source) {
    this.#source = source;
    this.#viewMs = source.endMs;
    this.#drawnMs = source.endMs;
    this.#stage = new Stage(byId("stage", SVGSVGElement), source.tape, source.actions);
    this.#logs = new Logs(byId("logs", HTMLTableElement), source.tape, source.marked);
    this.#notes.replaceChildren();
    this.#listen();
    this.#holdWhilePressed();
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
    this.#isRewound = this.#source.endMs - this.#viewMs > stepMs;
  }

  /** Seeks to the end of the tape, where the user can interact with the cluster. */
  toEnd(): void {
    if (this.#isRewound) this.seek(Infinity);
  }

  /** Whether the user may change what is shown. If that is the past, the page says so. */
  allowsChange(): boolean {
    if (this.#isRewound) setText(byId("refusal", HTMLElement), "Nothing was done: the past cannot be changed.");
    return !this.#isRewound;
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
    byId("present", HTMLButtonElement).addEventListener("click", () => {
      this.toEnd();
      this.isPlaying = true;
    }, { signal });
    this.#timeline.addEventListener("input", () => {
      this.isPlaying = false;
      this.seek(Number(this.#timeline.value));
    }, { signal });
    document.addEventListener("keydown", (event) => {
      const { target } = event;
      const needsSpace = target instanceof Element && target.matches("[type=text], button:not([aria-pressed=true])");
      if (event.key !== " " || needsSpace) return;
      event.preventDefault();
      toggle();
    }, { signal });
    // A button that the mouse has clicked gives up the focus, so that Space pauses instead of pressing it again.
    document.addEventListener("click", ({ target, detail }) => {
      if (detail > 0 && target instanceof HTMLButtonElement) target.blur();
    }, { signal });
  }

  /**
   * Stops time while the pointer is down on the picture or the events. A click is lost if its element moves away, or if
   * a message moves over it, before the release.
   */
  #holdWhilePressed(): void {
    const { signal } = this.#listening;
    for (const id of ["stage", "notes"]) {
      byId(id, Element).addEventListener("pointerdown", (event) => {
        this.#isHeld = event instanceof PointerEvent && event.button === 0;
      }, { signal });
    }
    for (const type of ["pointerup", "pointercancel", "contextmenu"]) {
      document.addEventListener(type, () => {
        this.#isHeld = false;
      }, { signal });
    }
  }

  async #frame(nowMs: number): Promise<void> {
    if (this.#isClosed) return;
    const passedMs = Math.min(nowMs - this.#frameMs, longestFrameMs);
    this.#frameMs = nowMs;
    if (this.#isPlaying && !this.#isHeld) {
      await this.#move(() => this.#advanceBy(passedMs * this.#currentPace() * 2 ** Number(this.#speed.value)));
    }
    if (this.#isClosed) return;
    this.#draw();
    requestAnimationFrame((nextMs) => this.#frame(nextMs));
  }

  /** Seeks to the moment that `move` returns, unless the user has chosen another one meanwhile. */
  #move(move: () => Promise<number>): Promise<void> {
    this.#moving = this.#moving.then(async () => {
      const fromMs = this.#viewMs;
      const toMs = await move();
      if (this.#viewMs === fromMs) this.seek(toMs);
    });
    return this.#moving;
  }

  async #advanceBy(byMs: number): Promise<number> {
    const untilMs = this.#viewMs + byMs;
    const { advance } = this.#source;
    if (untilMs > this.#source.endMs) {
      if (advance === null) this.isPlaying = false;
      else await advance(untilMs);
    }
    return untilMs;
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
        await advance(this.#source.endMs + stepMs);
        next = nextMoment(tape, this.#viewMs, direction);
      }
      return next ?? this.#viewMs;
    });
  }

  #draw(): void {
    const { tape, beginMs, endMs, actions } = this.#source;
    if (!this.#isHeld) this.#drawnMs = this.#viewMs;
    this.#stage.draw(this.#drawnMs);
    this.#logs.draw(this.#drawnMs);
    setAttributes(byId("past", HTMLElement), { hidden: !this.#isRewound || actions === null });
    if (!this.#isRewound) setText(byId("refusal", HTMLElement), "");
    setAttributes(this.#timeline, { min: beginMs, max: endMs });
    this.#timeline.value = String(this.#viewMs);
    const text = `${(this.#viewMs / 1000).toFixed(3)} s`;
    setText(byId("time", HTMLOutputElement), this.#viewMs < endMs ? `${text} of ${(endMs / 1000).toFixed(3)} s` : text);
    this.#listNotes(tape.notes);
  }

  /** Lists the latest notes up to the current moment, newest first. */
  #listNotes(notes: readonly Note[]): void {
    const count = countUntil(notes, ({ atMs }) => atMs, this.#drawnMs);
    const newest = notes[count - 1];
    if (newest === this.#listed) return;
    this.#listed = newest;
    setText(byId("said", HTMLParagraphElement), newest?.text ?? "");
    const story = notes.findLast(({ kind }, at) => at < count && kind === "story");
    setText(byId("story", HTMLParagraphElement), story?.text ?? "");
    // Items that stay are left in place, so that they keep the focus.
    const items = notes.slice(Math.max(0, count - listedNotes), count).reverse().map((note) => this.#itemOf(note));
    for (const item of this.#notes.querySelectorAll("li")) if (!items.includes(item)) item.remove();
    for (const [at, item] of items.entries()) {
      if (!item.isConnected) this.#notes.insertBefore(item, this.#notes.children.item(at));
    }
  }

  #itemOf(note: Note): HTMLLIElement {
    const known = this.#items.get(note);
    if (known !== undefined) return known;
    const time = html("button", { type: "button", title: "Show this moment" }, `${(note.atMs / 1000).toFixed(2)} s`);
    time.addEventListener("click", () => {
      this.isPlaying = false;
      this.seek(note.atMs);
    });
    const item = html("li", { class: note.kind }, time, " ", note.text);
    this.#items.set(note, item);
    return item;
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
