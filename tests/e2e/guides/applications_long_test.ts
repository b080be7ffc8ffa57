/**
 * Runs each application in `examples/` as three processes, like `deno task example NAME`, and kills one of them.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { cpSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import config from "../../../deno.json" with { type: "json" };
import { Clerk, connect, MembersClient, type Replicated, type ReplicatedMap } from "../../../mod.ts";
import { BrowserPage } from "../../runtimes/browser_page.ts";
import { skipsChromium } from "../../runtimes/chromium.ts";
import { startRelay } from "../../support/cutting_relay.ts";
import { consecutivePorts, freePorts } from "../../support/free_ports.ts";
import { Subprocess } from "../../support/subprocess.ts";
import { until } from "../../support/until.ts";

const root = new URL("../../../", import.meta.url);
const examples = new URL("examples/", root);

/** An example application that is running in a temporary directory. */
class Application extends Subprocess {
  /** The URLs of the application's web servers, without a trailing slash. */
  readonly hosts: readonly string[];
  /** The addresses of its nodes. */
  nodes: readonly string[] = [];
  readonly #folder: string;

  private constructor(folder: string, name: string, hosts: readonly string[]) {
    super([Deno.execPath(), "run", "--quiet", "-A", "three.ts", name], { cwd: folder });
    this.#folder = folder;
    this.hosts = hosts;
  }

  /** Starts a copy of the example with unused ports, after an optional `edit` of its code. */
  static async start(name: string, edit = (code: string) => code): Promise<Application> {
    const folder = await Deno.makeTempDir({ prefix: `balsa-${name}-` });
    const ports = [...freePorts(3), ...consecutivePorts(3)];
    const numbered = (from: number): string => String((ports[from] ?? 0) - 1);
    let code = await Deno.readTextFile(new URL(`${name}.ts`, examples));
    assert(code.split("\n").length <= 101, `examples/${name}.ts has more than 100 lines`);
    for (const at of [0, 1, 2]) code = code.replaceAll(`:700${at + 1}`, `:${ports[at]}`);
    await Deno.writeTextFile(`${folder}/${name}.ts`, edit(code).replace("8000 +", `${numbered(3)} +`));
    for (const path of ["three.ts", "lib"]) cpSync(new URL(path, examples), `${folder}/${path}`, { recursive: true });
    const imports = Object.fromEntries(
      Object.entries(config.exports).map(([name, path]) => [config.name + name.slice(1), new URL(path, root).href]),
    );
    await Deno.writeTextFile(`${folder}/deno.json`, JSON.stringify({ imports }));
    const application = new Application(folder, name, ports.slice(3).map((port) => `http://127.0.0.1:${port}`));
    application.nodes = ports.slice(0, 3).map((port) => `127.0.0.1:${port}`);
    const answers = (host: string): Promise<boolean> =>
      fetch(host).then(async (answer) => await answer.body?.cancel() === undefined && answer.ok, () => false);
    await application.until(
      `${name} to respond`,
      async () => (await Promise.all(application.hosts.map(answers))).every((isUp) => isUp),
    );
    return application;
  }

  /** Sends a signal to one of the three processes. */
  kill(id: string, signal: Deno.Signal = "SIGKILL"): void {
    const [, pid] = new RegExp(`${id} is process (\\d+)`).exec(this.printed) ?? [];
    Deno.kill(Number(pid), signal);
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    // SIGKILL would leave the three processes running.
    await this.stop("SIGTERM");
    await Deno.remove(this.#folder, { recursive: true });
  }
}

Deno.test("example jobs: a webhook is sent when due, is retried until accepted, and survives the loss of a node", async () => {
  const received: { readonly body: string; readonly key: string | null; readonly atMs: number }[] = [];
  const [port = 0] = freePorts(1);
  await using _receiver = Deno.serve({ hostname: "127.0.0.1", port, onListen: () => {} }, async (request) => {
    const body = await request.text();
    received.push({ body, key: request.headers.get("idempotency-key"), atMs: Date.now() });
    const tries = received.filter((one) => one.body === body).length;
    return new Response(null, { status: body === "stubborn" && tries < 3 ? 500 : 200 });
  });
  await using application = await Application.start("jobs");
  const [first = "", second = "", third = ""] = application.hosts;
  const add = async (host: string, body: string, inMs: number): Promise<void> => {
    const job = JSON.stringify({ url: `http://127.0.0.1:${port}`, body, inMs });
    const answer = await fetch(host, { method: "POST", body: job, headers: { "idempotency-key": body } });
    assertEquals([answer.status, await answer.json()], [202, body === "later" ? 1 : 2]);
  };
  const addedMs = Date.now();
  await add(first, "later", 3_000);
  await add(second, "stubborn", 0);
  await add(third, "later", 3_000);
  application.kill("n1");
  await until("both webhooks to be accepted", async () => JSON.stringify(await (await fetch(third)).json()) === "[]");
  // A failover may repeat a webhook, but always with the same idempotency key.
  assert(received.filter(({ body }) => body === "stubborn").length >= 3, "the webhook was not retried until accepted");
  assertEquals(new Set(received.map(({ key }) => key)).size, 2);
  const later = received.filter(({ body }) => body === "later");
  assert((later[0]?.atMs ?? 0) - addedMs >= 2_900, "the webhook was sent before it was due");
});

Deno.test("example limiter: ten requests are allowed across all servers, and further requests are throttled", async () => {
  await using application = await Application.start("limiter");
  const ask = async (at: number, key: string): Promise<{ status: number; text: string }> => {
    const answer = await fetch(application.hosts[at % 3] ?? "", { headers: { "x-api-key": key } });
    return { status: answer.status, text: await answer.text() };
  };
  // Until a leader is elected, the limiter counts nothing and allows every request.
  await until("requests to be counted", async () => (await ask(0, "first")).status === 429);
  await using client = connect<Replicated<{ clients: ReplicatedMap<string, number> }, unknown>>(application.nodes);
  const isEmpty = (): Promise<boolean> => client.read(({ clients }) => clients.size === 0);
  await until("a new window, in which idle clients are forgotten", isEmpty, { intervalMs: 100 });
  assertEquals((await ask(1, "first")).status, 200);
  const answers = await Promise.all(Array.from({ length: 25 }, (_, at) => ask(at, "ann")));
  assertEquals(answers.filter(({ status }) => status === 200).length, 10);
  assertMatch(answers.find(({ status }) => status === 429)?.text ?? "", /^Too many requests: wait \d+ s$/m);
  assertEquals((await ask(0, "bob")).status, 200);
});

/** Yields the parsed JSON messages of an application's event stream. */
async function* eventsOf(address: string): AsyncGenerator<unknown> {
  const { body } = await fetch(address);
  let rest = "";
  for await (const text of body?.pipeThrough(new TextDecoderStream()) ?? []) {
    const messages = (rest + text).split("\n\n");
    rest = messages.pop() ?? "";
    for (const message of messages) yield JSON.parse(message.replace(/^data: /, ""));
  }
}

/** Reads events until one equals `expected`. Fails after 30 s, even if no event arrives. */
async function untilEvent(events: AsyncGenerator<unknown>, expected: unknown): Promise<void> {
  let last: unknown;
  const timeout = Promise.withResolvers<never>();
  const timer = setTimeout(() => {
    timeout.reject(new Error(`Timed out waiting for ${JSON.stringify(expected)} after ${JSON.stringify(last)}`));
  }, 30_000);
  try {
    while (JSON.stringify(last) !== JSON.stringify(expected)) {
      const { value, done } = await Promise.race([events.next(), timeout.promise]);
      assert(!done, `the event stream closed after ${JSON.stringify(last)}`);
      last = value;
    }
  } finally {
    clearTimeout(timer);
  }
}

Deno.test("example chat: a message reaches the pages of all servers, even after a node has died", async () => {
  await using application = await Application.start("chat");
  const [first = "", second = "", third = ""] = application.hosts;
  const texts = async function* (): AsyncGenerator<unknown> {
    for await (const messages of eventsOf(`${third}/events`)) {
      yield (messages as readonly { text: string }[]).map(({ text }) => text);
    }
  };
  const events = texts();
  await untilEvent(events, []);
  const say = async (host: string, text: string): Promise<void> => {
    const answer = await fetch(host, {
      method: "POST",
      body: JSON.stringify({ name: "ann", text }),
      headers: { "idempotency-key": text },
    });
    assertEquals([answer.status, await answer.text()], [200, ""]);
  };
  await say(first, "hello");
  await untilEvent(events, ["hello"]);
  application.kill("n1");
  await say(second, "hello");
  await say(second, "still here?");
  await untilEvent(events, ["hello", "still here?"]);
  await events.return(undefined);
});

Deno.test("example flags: a flag toggled on one server reaches the pages of the other servers, even after a node has died", async () => {
  await using application = await Application.start("flags");
  const [first = "", second = "", third = ""] = application.hosts;
  const toggle = async (address: string, method: string): Promise<void> => {
    const answer = await fetch(address, { method });
    assertEquals([answer.status, await answer.text()], [200, ""]);
  };
  const events = eventsOf(`${third}/events`);
  await untilEvent(events, []);
  await toggle(`${first}/dark%20mode`, "PUT");
  await untilEvent(events, ["dark mode"]);
  application.kill("n1");
  await toggle(`${second}/new%20checkout`, "PUT");
  await untilEvent(events, ["dark mode", "new checkout"]);
  await toggle(`${second}/dark%20mode`, "DELETE");
  await untilEvent(events, ["new checkout"]);
  await events.return(undefined);
});

Deno.test("example registry: when the leader is killed, it is deregistered and a new leader moves its partitions", async () => {
  interface Registry {
    readonly leader: string | null;
    readonly instances: Record<string, string>;
    readonly partitions: readonly string[] | null;
  }
  await using application = await Application.start("registry");
  const all = ["n1", "n2", "n3"];
  const hostOf = (id: string): string => application.hosts[all.indexOf(id)] ?? "";
  /** Waits until exactly `ids` are registered and own the partitions, and one of them leads. Returns the leader. */
  const untilOnly = async (ids: readonly string[]): Promise<string> => {
    let text = "";
    await until(`a registry of ${ids}`, async () => {
      const response = await fetch(hostOf(ids[0] ?? ""));
      text = await response.text();
      if (!response.ok) return false;
      const { leader, instances, partitions }: Registry = JSON.parse(text);
      return ids.includes(leader ?? "") &&
        isDeepStrictEqual(instances, Object.fromEntries(ids.map((id) => [id, hostOf(id)]))) &&
        isDeepStrictEqual(new Set(partitions), new Set(ids));
    }, { details: () => `the last answer: ${text}; its output: ${application.printed}` });
    return JSON.parse(text).leader;
  };
  const leader = await untilOnly(all);
  application.kill(leader);
  await untilOnly(all.filter((id) => id !== leader));
});

Deno.test("example registry: the leader reports whether an instance has left or timed out", async () => {
  await using application = await Application.start("registry");
  await using clerk = new Clerk(application.nodes);
  await application.until("the leader to watch", async () => await clerk.getJson("partitions") !== null);
  await clerk.put("instances/stopped", "");
  await clerk.delete("instances/stopped");
  await clerk.put("instances/crashed", "", { ttlMs: 1 });
  const reports = () => application.printed.match(/(stopped|crashed) has (left|timed out)/g) ?? [];
  await application.until("both reports", () => reports().length >= 2);
  assertEquals(reports(), ["stopped has left", "crashed has timed out"]);
});

Deno.test("example registry: work that throws ends no instance", async () => {
  const withFault = (code: string) => code.replace("const owners =", 'throw new Error("planted"); $&');
  await using application = await Application.start("registry", withFault);
  const failures = () => application.printed.split("could not assign the partitions: Error: planted").length - 1;
  await application.until("more failures than instances", () => failures() > 3);
  assert(!application.printed.includes("exited"), application.printed);
});

Deno.test("example flags: a server that was cut off for longer than the timeout follows the flags again", async () => {
  await using application = await Application.start("flags");
  const [first = ""] = application.hosts;
  for (const id of ["n2", "n3"]) application.kill(id, "SIGSTOP");
  try {
    await until("n1 to report the outage", () => application.printed.includes("n1 keeps its last known flags"));
  } finally {
    for (const id of ["n2", "n3"]) application.kill(id, "SIGCONT");
  }
  const answer = await fetch(`${first}/dark%20mode`, { method: "PUT" });
  assertEquals([answer.status, await answer.text()], [200, ""]);
  await until("the page to turn dark", async () => (await (await fetch(first)).text()).includes("color-scheme: dark"));
});

Deno.test({
  name: "example board: filtered tabs follow the edits of all instances, through a kill -9 of the leader",
  ignore: await skipsChromium(),
  async fn() {
    await using application = await Application.start("board");
    const { members } = await new MembersClient(application.nodes).list();
    const leader = members.find(({ isLeader }) => isLeader)!.name;
    const sites = application.hosts.map((host) => new URL(host).host);
    let [serving = ""] = sites.splice(["n1", "n2", "n3"].indexOf(leader), 1);
    const [survivor = "", other = ""] = sites;
    await using proxy = await startRelay({ target: () => serving, cuts: () => false });
    // One tab loses its instance, and the other only its leader.
    await using bugs = await BrowserPage.start();
    await using all = await BrowserPage.start();
    bugs.expectedErrors = /net::ERR_(CONNECTION_RESET|EMPTY_RESPONSE|INCOMPLETE_CHUNKED_ENCODING)/;
    await bugs.open(`http://${proxy.address}/?label=bug`);
    await all.open(`http://${survivor}`);
    const add = async (title: string): Promise<void> => {
      await all.evaluate(`form.text.value = ${JSON.stringify(title)}; form.oninput()`);
      await all.click("#form button");
      await until("the form to be cleared", async () => await all.evaluate("form.text.value") === "");
    };
    const untilShown = (page: BrowserPage, ...titles: string[]): Promise<void> => {
      let shown: string[] = [];
      const expected = titles.map((title) => `Done ${title}`);
      return until(`the cards ${titles}`, async () => {
        shown = await page.texts("#list p");
        return isDeepStrictEqual(shown, expected);
      }, { details: () => `the page shows ${shown}; ${application.printed}` });
    };

    await add("<b>Crash</b> #bug");
    await add("Idea");
    await untilShown(all, "Idea", "<b>Crash</b> #bug");
    await untilShown(bugs, "<b>Crash</b> #bug");

    application.kill(leader);
    serving = other;
    await add("Leak #bug #gui");
    await untilShown(all, "Leak #bug #gui", "Idea", "<b>Crash</b> #bug");
    await untilShown(bugs, "Leak #bug #gui", "<b>Crash</b> #bug");
    // Another user's card arrives between the press and the release of a click.
    await bugs.evaluate(`events.addEventListener("message", ({ data }) => document.title = data)`);
    await bugs.hover("#list p:last-child button");
    await bugs.whilePressed(async () => {
      await add("Hang #bug");
      await bugs.untilText("title", /Hang/);
    });
    await untilShown(all, "Hang #bug", "Leak #bug #gui", "Idea");
    await untilShown(bugs, "Hang #bug", "Leak #bug #gui");
    assertEquals([bugs.errors, all.errors], [[], []]);
  },
});
