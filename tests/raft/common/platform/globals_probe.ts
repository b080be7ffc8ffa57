/**
 * Prints the globals that ordinary use has added or replaced, in the main thread and then in a web worker.
 *
 * @module
 */
const globals = () =>
  new Map(Object.getOwnPropertyNames(globalThis).map((name) => [name, Reflect.get(globalThis, name)]));
const before = globals();
const { KvServer, replicate, ShardClerk, ShardController, ShardServer } = await import("../../../../mod.ts");
const directory = await Deno.makeTempDir();
const listen = "127.0.0.1:0";
const node = (id: string) => ({ id, listen, peers: { [id]: listen }, dataDir: `${directory}/${id}`, onEvent() {} });
try {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  await clerk.put("k", "v");

  await using app = await replicate({
    ...node("app"),
    state: () => ({ count: 0 }),
    commands: { add: (state) => ++state.count },
  });
  await app.call.add();

  await using controllerNode = await KvServer.start({ ...node("controller"), clusterName: "shard-controller" });
  const controllers = [controllerNode.address];
  await using group = await ShardServer.start({ ...node("group"), group: 1, controllers });
  await using controller = new ShardController(controllers, { shardCount: 2 });
  await controller.join({ 1: [group.address] });
  await using sharded = new ShardClerk(controllers);
  await using watch = sharded.watch({ prefix: "" });
  await watch.started;
  await Promise.all([watch.next(), sharded.put("k", "v")]);
} finally {
  await Deno.remove(directory, { recursive: true });
}
const changed = [...globals()].filter(([name, value]) => !Object.is(before.get(name), value));
console.log(JSON.stringify(changed.map(([name]) => name)));
if ("Window" in globalThis) new Worker(import.meta.url, { type: "module" });
else close();
