/// <reference lib="dom" />
/**
 * The playground: a simulated cluster that runs in the page, either under the user's control or following a scripted
 * scene.
 *
 * @module
 */
import { tokenize } from "../../shell/repl/tokenize.ts";
import { byId, html, setAttributes, setText } from "../common/elements.ts";
import { Player, type Source } from "./player.ts";
import { type Scene, scenes } from "./scenes.ts";
import { startScript } from "./script.ts";
import { forgetBefore } from "../common/tape.ts";
import { World } from "./world.ts";

/** How far back the recording reaches, in simulated milliseconds. */
const historyMs = 60_000;

/** Statistics of the continuously writing client. */
let tally = { writes: 0, longestMs: 0 };

/** A healthy cluster for free experimentation. */
const live: Scene = {
  id: "live",
  title: "Live",
  text:
    "Real servers run in this page, and a client writes continuously. Kill the leader: the others elect a new one, and " +
    "no acknowledged write is lost. Click a node to cut its power or a link to cut it; drag a message away to drop it.",
  source: { file: "raft/core/raft.ts", name: "step" },
  world: { nodes: 5, seed: Math.floor(Math.random() * 1e6) },
  async prepare(world) {
    await world.until(() => world.leader !== null, "a leader");
    await world.put("visits", "0");
  },
  async play(world) {
    world.narrate(`${world.leader} leads, and a client writes. What happens when it dies?`);
    await world.keepWriting("visits", (tookMs) => {
      tally = { writes: tally.writes + 1, longestMs: Math.max(tally.longestMs, tookMs) };
    });
  },
};

/** A simulated cluster, and the player that displays it. */
class Show {
  readonly world: World;
  readonly #player: Player;
  /** The client's calls that have no answer yet, as the user typed them. */
  readonly #pending = new Set<{ readonly text: string }>();
  #outcome = "";
  #stopScript = (): void => {};
  #isClosed = false;

  private constructor(world: World) {
    this.world = world;
    const firstMs = world.nowMs;
    const source: Source = {
      tape: world.tape,
      get beginMs() {
        return Math.max(firstMs, world.nowMs - historyMs);
      },
      get endMs() {
        return world.nowMs;
      },
      actions: {
        power: (name) =>
          this.actOnView(() => world.node(name)?.power === "off" ? world.powerOn(name) : world.powerOff(name)),
        link: (one, other) => this.actOnView(() => world.setCut(one, other, !world.isCut(one, other))),
        lose: (id) => this.#drag(() => world.lose(id)),
        delay: (id, byMs) => this.#drag(() => world.delay(id, byMs)),
      },
      advance: (untilMs) => this.#advance(untilMs),
      marked: null,
    };
    this.#player = new Player(source);
  }

  /** Prepares a scene and starts it. */
  static async start(scene: Scene): Promise<Show> {
    const world = new World(scene.world);
    await world.simulation.run(() => scene.prepare(world));
    world.tape.notes.length = 0;
    const show = new Show(world);
    // The live scene's client keeps writing, whatever the user does.
    if (scene.id === live.id) void scene.play(world);
    else show.#stopScript = startScript(scene, world);
    show.#player.isPlaying = !matchMedia("(prefers-reduced-motion: reduce)").matches;
    return show;
  }

  /**
   * Applies a change to the running cluster and resumes playback. If an earlier moment is shown, first seeks to the
   * present.
   */
  act(change: () => void): void {
    this.#player.toEnd();
    this.#stopScript();
    change();
    this.#player.isPlaying = true;
  }

  /** Like {@link act}, for a change to something in the picture. It is refused while that shows the past. */
  actOnView(change: () => void): void {
    if (this.#player.allowsChange()) this.act(change);
  }

  /** Makes a call of the client, and keeps {@link callStatus} up to date. */
  call(text: string, run: (world: World) => Promise<string>): void {
    const call = { text };
    this.#pending.add(call);
    this.act(async () => {
      this.#outcome = await run(this.world);
      this.#pending.delete(call);
    });
  }

  /** The calls that are pending, or else the outcome of the last one. */
  get callStatus(): string {
    if (this.#pending.size === 0) return this.#outcome;
    return `Waiting for the answer to ${[...this.#pending].map(({ text }) => text).join(", ")} …`;
  }

  /** Stops the player and the simulation. */
  close(): void {
    this.#isClosed = true;
    this.#player.close();
    this.world[Symbol.dispose]();
  }

  /** Unlike other changes, a drag leaves playback paused, so that the user can drag several messages. */
  #drag(change: () => void): void {
    if (!this.#player.allowsChange()) return;
    this.#stopScript();
    change();
  }

  async #advance(untilMs: number): Promise<void> {
    if (this.#isClosed) return;
    const { simulation, tape } = this.world;
    await simulation.runFor(untilMs - simulation.nowMs);
    forgetBefore(tape, simulation.nowMs - historyMs);
  }
}

let show: Show | null = null;
/** Serializes scene starts, because only one cluster can be recorded at a time. The user's actions queue behind them. */
let starting = Promise.resolve();

/** Returns the scene with this id. An id such as "nodes-7" selects the {@link live} scene with that many nodes. */
function sceneOf(id: string): Scene {
  const nodes = Number(/^nodes-([1-9])$/.exec(id)?.[1] ?? 5);
  return scenes.find((one) => one.id === id) ?? { ...live, world: { ...live.world, nodes } };
}

/** Updates the client's status and the kill button on every animation frame. */
function updateControls(): void {
  const { leader, tape } = show?.world ?? { leader: null, tape: null };
  byId("kill", HTMLButtonElement).disabled = leader === null;
  const isLive = tape !== null && tally.writes > 0;
  const writes = `${tally.writes} ${tally.writes === 1 ? "write" : "writes"} acknowledged`;
  const text = isLive ? `${writes}; the longest took ${(tally.longestMs / 1000).toFixed(2)} s of simulated time.` : "";
  setText(byId("tally", HTMLParagraphElement), text);
  setText(byId("call", HTMLParagraphElement), show?.callStatus ?? "");
  requestAnimationFrame(updateControls);
}

/** Starts a scene and puts it in the URL. The current scene starts again, although the URL does not change. */
function go(id: string): void {
  if (location.hash === `#${id}`) choose(id);
  else location.hash = id;
}

function choose(id: string): void {
  const scene = sceneOf(id);
  for (const button of document.querySelectorAll("#scenes button")) {
    const isChosen = button.getAttribute("data-scene") === scene.id;
    setAttributes(button, { "aria-pressed": isChosen ? "true" : "false" });
    if (isChosen) button.scrollIntoView({ block: "nearest", inline: "center" });
  }
  setText(byId("title", HTMLHeadingElement), scene.title);
  setText(byId("text", HTMLParagraphElement), scene.text);
  const { file, name } = scene.source;
  const code = html("a", { href: `../../${file}.html#${name}` }, html("code", {}, name), ` in ${file}`);
  const sizes = ["3", "5", "7"].flatMap((nodes) => {
    const link = html("a", { href: `#nodes-${nodes}` }, nodes);
    link.addEventListener("click", () => go(`nodes-${nodes}`));
    return [" ", link];
  });
  const more = scene.id === live.id ? [". Nodes:", ...sizes] : [];
  byId("source", HTMLParagraphElement).replaceChildren("Source code: ", code, ...more);
  starting = starting.then(async () => {
    show?.close();
    show = null;
    tally = { writes: 0, longestMs: 0 };
    show = await Show.start(scene);
  }).catch((error) => setText(byId("text", HTMLParagraphElement), `This scene cannot start: ${error.message}`));
}

/** Applies a change to the cluster. If the scene is still starting, the change waits for it. */
function whenStarted(change: (show: Show) => void): void {
  const hint = byId("hint", HTMLParagraphElement);
  setText(hint, "Waiting for the servers to start …");
  starting = starting.then(() => {
    setText(hint, show === null ? "Nothing was done, because the scene did not start. Choose another scene" : "");
    if (show !== null) change(show);
  }).catch((error) => setText(hint, `That failed: ${error.message}`));
}

/** Runs a command of the client. */
function command(text: string): void {
  const hint = byId("hint", HTMLParagraphElement);
  const tokens = tokenize(text, true);
  if (tokens.kind === "unreadable") return setText(hint, tokens.message);
  const [name = "", ...args] = tokens.kind === "words" ? tokens.words : [];
  const [key = "", value = ""] = args;
  const verb = name.toLowerCase().replace(/^del$/, "delete");
  const takesValue = verb === "put" || verb === "append";
  const takesOnlyKey = verb === "get" || verb === "delete";
  const call = (run: (world: World) => Promise<string>): void => whenStarted((show) => show.call(text.trim(), run));
  if (takesValue && args.length === 2) return call((world) => world[verb](key, value));
  if (takesOnlyKey && args.length === 1) return call((world) => world[verb](key));
  if (takesValue && args.length > 2) return setText(hint, "Put quotes around a value that contains spaces");
  setText(hint, "Enter put KEY VALUE, append KEY VALUE, get KEY or delete KEY");
}

byId("scenes", HTMLElement).append(...[live, ...scenes].map(({ id, title }) => {
  const button = html("button", { type: "button", "data-scene": id }, title);
  button.addEventListener("click", () => go(id));
  return button;
}));
byId("client", HTMLFormElement).addEventListener("submit", (event) => {
  event.preventDefault();
  command(byId("command", HTMLInputElement).value);
});
byId("kill", HTMLButtonElement).addEventListener(
  "click",
  () => whenStarted((show) => show.actOnView(() => show.world.killLeader())),
);
byId("mend", HTMLButtonElement).addEventListener(
  "click",
  () => whenStarted((show) => show.act(() => show.world.heal())),
);
// These are disabled until they have their listeners. Sending the form any earlier would reload the page.
for (const id of ["send", "mend"]) byId(id, HTMLButtonElement).disabled = false;
updateControls();
addEventListener("hashchange", () => choose(location.hash.slice(1)));
choose(location.hash.slice(1));
