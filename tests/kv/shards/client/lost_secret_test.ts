/** `add` never loses the secret of a token that may be in force, in a plain or a sharded store. */
import { assert, assertAlmostEquals, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { inspect } from "node:util";
import { Clerk, ShardClerk, ShardTokens } from "../../../../kv/mod.ts";
import { type Platform, TokensClient } from "../../../../raft/mod.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { ShardedWorld } from "../../../support/sharded_world.ts";
import { KvCluster } from "../../../support/simulated_cluster.ts";
import { slow } from "../../../support/slow.ts";
import { nodeKey } from "../../../support/node_key.ts";

type Options = Pick<Platform, "network" | "clock" | "random"> & { readonly token?: string | undefined };
type Failure = Error & { readonly secret?: string; readonly outcome?: string; readonly code?: string };

interface Store {
  /** The machine that receives changes of the tokens. */
  readonly server: string;
  tokens(options: Options): TokensClient | ShardTokens;
  clerk(options: Options): Clerk | ShardClerk;
}

const stores: Record<string, (simulation: Simulation) => Promise<Store>> = {
  async TokensClient(simulation) {
    const cluster = new KvCluster(simulation, { size: 1 });
    await cluster.startAll();
    return {
      server: "n1",
      tokens: (options) => new TokensClient(cluster.addresses, options),
      clerk: (options) => new Clerk(cluster.addresses, options),
    };
  },
  async ShardTokens(simulation) {
    const world = new ShardedWorld(simulation, { groups: [1], servers: 1, shardCount: 1, nodeKey });
    world.startAll();
    await world.controller().join(world.groups(1));
    return {
      server: "c1",
      tokens: (options) => new ShardTokens(world.controllers, options),
      clerk: (options) => new ShardClerk(world.controllers, options),
    };
  },
};

const ops = { name: "ops", read: true, write: true, admin: true, prefix: null };

/** A store, and an administrator whose link to it has faults. */
class Scene {
  readonly #ports: Options;
  readonly #witness: Options;

  constructor(readonly simulation: Simulation, readonly store: Store) {
    const portsOf = (name: string): Options => {
      const { network, clock, random } = simulation.process(name).start();
      return { network, clock, random };
    };
    this.#ports = portsOf("admin");
    this.#witness = portsOf("witness");
  }

  tokens(token?: string): TokensClient | ShardTokens {
    return this.store.tokens({ ...this.#ports, token });
  }

  /** A client on a healthy link. */
  witness(token?: string): TokensClient | ShardTokens {
    return this.store.tokens({ ...this.#witness, token });
  }

  /** Resolves when the administrator sends a frame that contains `text`. Replies are lost from then on. */
  loseRepliesAfter(text: string): Promise<void> {
    const { network } = this.simulation;
    return new Promise((resolve) =>
      network.intercept(({ from, bytes }) => {
        if (from !== "admin" || !new TextDecoder().decode(bytes).includes(text)) return null;
        network.intercept(null);
        network.block(this.store.server, "admin");
        resolve();
        return null;
      })
    );
  }

  /** Lets the request take effect, and then breaks its connection. New connections work. */
  async loseOneReply(name: string, meanwhile: () => unknown = () => {}): Promise<void> {
    await this.loseRepliesAfter(name);
    await this.simulation.sleep(200);
    await meanwhile();
    this.simulation.network.resetConnections("admin");
    this.simulation.network.heal();
  }

  /** Resolves when the administrator is refused for lack of a token. Its later frames are lost. */
  cutOffAfterRefusal(): Promise<void> {
    const { network } = this.simulation;
    return new Promise((resolve) =>
      network.intercept(({ to, bytes }) => {
        if (to !== "admin" || !new TextDecoder().decode(bytes).includes("requires a token")) return null;
        network.block("admin", this.store.server);
        resolve();
        return null;
      })
    );
  }

  async assertInForce(token: string | undefined): Promise<void> {
    // A group learns of the token by polling.
    await this.simulation.sleep(1_000);
    await this.store.clerk({ ...this.#witness, token }).get("k");
    await assertRejects(() => this.store.clerk(this.#witness).get("k"), Error, "requires a token");
  }
}

function isUnknown({ outcome, code }: Failure): boolean {
  return (outcome ?? code) === "unknown";
}

function failureOf(call: Promise<unknown>): Promise<Failure> {
  return assertRejects(() => call, Error);
}

for (const [client, start] of Object.entries(stores)) {
  const test = (name: string, run: (scene: Scene) => Promise<void>): void =>
    Deno.test(`${client}.add: ${name}`, async () => {
      // Secrets come from the real random number generator.
      using simulation = new Simulation({ seed: 1, guard: false });
      await simulation.run(async () => await run(new Scene(simulation, await start(simulation))));
    });

  test("returns the first token although its reply is lost", async (scene) => {
    const [secret] = await Promise.all([scene.tokens().add(ops), scene.loseOneReply("ops")]);
    await scene.assertInForce(secret);
  });

  for (const ending of ["a timeout", "an abort", "a close"]) {
    test(`after ${ending}, the error has the secret`, async (scene) => {
      const tokens = scene.tokens();
      const abort = new AbortController();
      const startMs = scene.simulation.nowMs;
      const failing = failureOf(tokens.add(ops, { timeoutMs: 3_000, signal: abort.signal }));
      await scene.loseRepliesAfter("ops");
      await scene.simulation.sleep(200);
      if (ending === "an abort") abort.abort();
      if (ending === "a close") void tokens[Symbol.asyncDispose]();
      const error = await failing;
      assert(scene.simulation.nowMs - startMs < (ending === "a timeout" ? 3_200 : 1_000), "the call ends in time");
      assert(isUnknown(error));
      await scene.assertInForce(error.secret);
    });
  }

  test("logging the error does not print the secret", async (scene) => {
    const [error] = await Promise.all([
      failureOf(scene.tokens().add(ops, { timeoutMs: 1_000 })),
      scene.loseRepliesAfter("ops"),
    ]);
    const [, digits = ""] = error.secret?.split(".") ?? [];
    assertEquals(digits.length, 64);
    const logged = [
      Deno.inspect(error),
      Deno.inspect(error, { showHidden: true }),
      inspect(error),
      inspect(error, { showHidden: true }),
      JSON.stringify(error),
      JSON.stringify(error, Object.getOwnPropertyNames(error)),
      JSON.stringify({ ...error }),
    ];
    assertEquals(logged.filter((text) => text.includes(digits)), []);
    assertStringIncludes(Deno.inspect(error), "keep the error's `secret`");
  });

  test("a token that was certainly not added has no secret", async (scene) => {
    const tokens = scene.tokens(await scene.witness().add(ops));
    const errors = [
      await failureOf(tokens.add(ops)),
      await failureOf(scene.tokens().add({ ...ops, name: "web" })),
      await failureOf(tokens.add({ ...ops, name: "web" }, { signal: AbortSignal.abort() })),
    ];
    assertEquals(errors.filter((error) => isUnknown(error) || "secret" in error), []);
  });

  test("the secret survives if the caller's token is removed before the retry", async (scene) => {
    const root = await scene.witness().add({ ...ops, name: "root" });
    const tokens = scene.tokens(await scene.witness(root).add(ops));
    const [secret] = await Promise.all([
      tokens.add({ ...ops, name: "web", admin: false }).catch((error: Failure) => error.secret),
      scene.loseOneReply("web", () => scene.witness(root).remove("ops")),
    ]);
    await scene.assertInForce(secret);
  });

  slow(test)("does not return a secret whose name another caller has taken", async (scene) => {
    const [error] = await Promise.all([
      failureOf(scene.tokens().add(ops)),
      scene.loseRepliesAfter("ops").then(async () => {
        // The request is still on its way, and is lost with the connection.
        scene.simulation.network.resetConnections("admin");
        await scene.witness().add(ops);
        scene.simulation.network.heal();
      }),
    ]);
    assert(isUnknown(error), error.message);
  });
}

for (const ending of ["timeout", "close"]) {
  Deno.test(`TokensClient.add: the call's ${ending} also ends the trial of the new secret`, async () => {
    using simulation = new Simulation({ seed: 1, guard: false });
    await simulation.run(async () => {
      const scene = new Scene(simulation, await stores.TokensClient!(simulation));
      const tokens = scene.tokens();
      const startMs = simulation.nowMs;
      const failing = failureOf(tokens.add(ops, { timeoutMs: 5_000 }));
      await scene.loseOneReply("ops", () => simulation.sleep(1_000));
      await scene.cutOffAfterRefusal();
      await simulation.sleep(100);
      const endMs = ending === "close" ? simulation.nowMs : startMs + 5_000;
      if (ending === "close") void tokens[Symbol.asyncDispose]();
      const error = await failing;
      assertAlmostEquals(simulation.nowMs, endMs, 200);
      await scene.assertInForce(error.secret);
    });
  });
}
