/**
 * `transact` with the real limiters and loaders, which run one request's task in the async context of another. The
 * packed tarball runs on Node.
 */
import { assertEquals } from "@std/assert";
import { install, writeFiles } from "./install.ts";
import { Program } from "./program.ts";

/** Each defines `limit`, which runs one task at a time, or those of one tick as a batch. */
const limiters = {
  "fastq": `import fastq from "fastq";
    const queue = fastq.promise((task) => task(), 1);
    const limit = (task) => queue.push(task);`,
  "p-queue8": `import PQueue from "p-queue8";
    const queue = new PQueue({ concurrency: 1 });
    const limit = (task) => queue.add(task);`,
  "p-queue": `import PQueue from "p-queue";
    const queue = new PQueue({ concurrency: 1 });
    const limit = (task) => queue.add(task);`,
  "dataloader": `import DataLoader from "dataloader";
    const loader = new DataLoader((tasks) => Promise.all(tasks.map((task) => task().catch((error) => error))));
    const limit = (task) => loader.load(task);`,
};

const program = `
  import { KvServer } from "@balsa/balsa";
  import { collection, transact } from "@balsa/balsa/collections";

  const server = await KvServer.inMemory();
  const clerk = server.clerk();
  const stock = collection(clerk, "stock");
  const signups = collection(clerk, "signups");
  await stock.put({ id: "tea", left: 5 });
  const declined = () => Promise.reject(new Error("declined"));
  const outcomeOf = (call) => call.catch(({ message }) => message.includes("{ tx: null }") ? "refused" : message);

  /** Another request's tasks follow that of an order, which fails after them. */
  async function behindOrder(id, options) {
    const others = Promise.withResolvers();
    const order = outcomeOf(transact(clerk, async (tx) => {
      await limit(() => stock.update("tea", (old) => ({ left: old.left - 1 }), { tx }));
      await others.promise;
      await declined();
    }));
    const outcomes = await Promise.all([
      limit(async () => (await signups.insert({ id }, options)).id),
      limit(async () => (await stock.get("tea", options)).left),
    ].map(outcomeOf));
    others.resolve();
    return [...outcomes, await order, await signups.get(id) !== null];
  }

  /** A transaction's task follows that of another request. */
  async function behindRequest(id, end) {
    const other = limit(() => stock.get("tea"));
    await outcomeOf(transact(clerk, (tx) => limit(() => signups.insert({ id }, { tx })).then(end)));
    await other;
    return await signups.get(id) !== null;
  }

  console.log(JSON.stringify({
    unmarked: await behindOrder("ada", {}),
    detached: await behindOrder("bob", { tx: null }),
    failed: await behindRequest("eve", declined),
    committed: await behindRequest("kim", () => {}),
    left: (await stock.get("tea")).left,
  }));
  await server.close();`;

Deno.test("a transaction shares a limiter or loader with other requests", async (test) => {
  using stack = new DisposableStack();
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  const node = await install(cwd, ["dataloader", "fastq", "p-queue", "p-queue8"]);
  for (const [library, limiter] of Object.entries(limiters)) {
    await test.step(`${library} loses no insert, and shows no uncommitted write`, async () => {
      writeFiles(cwd, { "main.mjs": limiter + program });
      const printed = await new Program([node, "--no-warnings", "main.mjs"], cwd).succeeds();
      assertEquals(JSON.parse(printed), {
        // Only the latest p-queue runs each task in the context of its own request.
        unmarked: library === "p-queue" ? ["ada", 5, "declined", true] : ["refused", "refused", "declined", false],
        detached: ["bob", 5, "declined", true],
        failed: false,
        committed: true,
        left: 5,
      });
    });
  }
});
