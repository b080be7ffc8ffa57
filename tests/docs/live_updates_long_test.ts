/** Runs the recipe for live updates of examples/frameworks/ on three real instances, and its page in Chromium. */
import { assert, assertEquals } from "@std/assert";
import { Clerk, type WatchEvent } from "../../mod.ts";
import { BrowserPage } from "../runtimes/browser_page.ts";
import { skipsChromium } from "../runtimes/chromium.ts";
import { startRelay } from "../support/cutting_relay.ts";
import { freePorts } from "../support/free_ports.ts";
import { Subprocess } from "../support/subprocess.ts";
import { until } from "../support/until.ts";
import { nodeModule, nodeVariables, writeApp } from "./guide_app.ts";
import { blockOf } from "./guide_blocks.ts";

/** Instances of the recipe, each with a node. */
class Instances implements AsyncDisposable {
  readonly nodes: readonly string[];
  readonly sites: readonly string[];
  readonly #monitors: readonly string[];
  readonly #folder = Deno.makeTempDirSync({ prefix: "balsa-updates-" });
  readonly #running = new Map<number, Subprocess>();

  constructor(count: number, clerkOptions = "") {
    const addresses = freePorts(3 * count).map((port) => `127.0.0.1:${port}`);
    this.nodes = addresses.splice(0, count);
    this.sites = addresses.splice(0, count);
    this.#monitors = addresses;
    writeApp(this.#folder, {
      "balsa.mjs": nodeModule.replace("server.clerk()", `server.clerk(${clerkOptions})`),
      "updates.mjs": blockOf("frameworks", "updates.mjs"),
      "updates.html": blockOf("frameworks", "updates.html"),
    });
  }

  async start(at: number): Promise<void> {
    const env = {
      NO_COLOR: "1",
      PORT: this.sites[at]!.split(":")[1]!,
      ...nodeVariables(at, this.nodes, this.#monitors),
    };
    const app = new Subprocess([Deno.execPath(), "run", "-A", "updates.mjs"], { cwd: this.#folder, env });
    this.#running.set(at, app);
    await app.prints("Listening on");
  }

  /** Checks that the instance exits by itself, and has printed no error's stack. */
  async stop(at: number): Promise<void> {
    const app = this.#running.get(at)!;
    assertEquals(await app.stop("SIGTERM"), 0, app.printed);
    assert(!/^\s+at /m.test(app.printed), app.printed);
  }

  untilWatches(wanted: number): Promise<void> {
    return until(`${wanted} watches`, async () => {
      const pages = await Promise.all(this.#monitors.map(async (at) => (await fetch(`http://${at}/metrics`)).text()));
      return pages.reduce((sum, page) => sum + Number(/^balsa_watches (\d+)/m.exec(page)?.[1]), 0) === wanted;
    }, { intervalMs: 100 });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const app of this.#running.values()) await app[Symbol.asyncDispose]();
    await Deno.remove(this.#folder, { recursive: true });
  }
}

Deno.test({
  name: "updates.html: a tab that reconnects during an outage catches up afterwards",
  ignore: await skipsChromium(),
  async fn() {
    await using instances = new Instances(2, "{ timeoutMs: 1000 }");
    await Promise.all([0, 1].map((at) => instances.start(at)));
    await using clerk = new Clerk(instances.nodes, { timeoutMs: 60_000 });
    await clerk.put("scores/ada", "1");
    await using page = await BrowserPage.start();
    await page.open(`http://${instances.sites[0]}`);
    await page.untilText("#scores", /scores\/ada 1/);
    await instances.stop(1);
    await page.evaluate(`window.opened = 0; source.onopen = () => opened++`);
    await page.evaluate(
      `window.log = []; source.addEventListener("message", ({ data }) => log.push(JSON.parse(data)))`,
    );
    // The second reconnection shows that the answer to the first has not stopped the EventSource.
    await until("two reconnections", async () => Number(await page.evaluate("opened")) >= 2, { intervalMs: 100 });
    await instances.start(1);
    await clerk.put("scores/ada", "2");
    await page.untilText("#scores", /scores\/ada 2/);
    const messages = await page.evaluate("log") as WatchEvent[][];
    assertEquals(messages.flat().map(({ kind }) => kind), ["put"]);
  },
});

Deno.test({
  name: "updates.html: the page gets every event once across a rolling restart, and a closed tab leaves no watch",
  ignore: await skipsChromium(),
  async fn() {
    await using instances = new Instances(3);
    await Promise.all([0, 1, 2].map((at) => instances.start(at)));
    await using clerk = new Clerk(instances.nodes, { timeoutMs: 60_000 });
    await clerk.put("scores/first", "0");
    let serving = 0;
    await using proxy = await startRelay({ target: () => instances.sites[serving]!, cuts: () => false });
    await using page = await BrowserPage.start();
    page.expectedErrors = /net::ERR_(CONNECTION_RESET|EMPTY_RESPONSE)/;
    await page.open(`http://${proxy.address}`);
    await page.untilText("#scores", /scores\/first 0/);
    await page.evaluate(
      `window.log = []; source.addEventListener("message", ({ data }) => log.push(JSON.parse(data)))`,
    );

    let rounds = 0;
    let isWriting = true;
    const writing = (async () => {
      while (isWriting) {
        const value = `${rounds + 1}`;
        await clerk.transaction({ then: ["scores/a", "scores/b"].map((key) => ({ kind: "put", key, value })) });
        rounds++;
      }
    })();
    const untilShown = (round: number): Promise<void> =>
      until(`round ${round} on the page`, async () => {
        const [, shown] = await page.untilText("#scores", /scores\/b (\d+)/);
        return Number(shown) >= round;
      });
    try {
      // Each restart hits the instance that serves the page.
      for (const at of [0, 1, 2]) {
        await untilShown(rounds + 10);
        serving = (at + 1) % 3;
        await instances.stop(at);
        await instances.start(at);
      }
      await untilShown(rounds + 10);
    } finally {
      isWriting = false;
      await writing;
    }
    await untilShown(rounds);

    const messages = await page.evaluate("log") as WatchEvent[][];
    assertEquals(
      messages.map((events) => events.map((event) => event.kind === "put" ? event.value : event.kind).join()),
      Array.from({ length: rounds }, (_, at) => `${at + 1},${at + 1}`),
    );
    await instances.untilWatches(1);
    await page.open("about:blank");
    await instances.untilWatches(0);
    for (const at of [0, 1, 2]) await instances.stop(at);
  },
});
