/** Tests command lines with `--data` that lack a word, as when a script's variable is empty. */
import { assertEquals } from "@std/assert";
import { KvServer } from "../../../mod.ts";
import { runProgram } from "../../../shell/program.ts";
import { slow } from "../../support/slow.ts";
import { RecordedOutput } from "../fakes.ts";

/** A running store that commands use by default, and a folder. */
async function setUp(stack: AsyncDisposableStack) {
  const folder = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.remove(path, { recursive: true }));
  const server = stack.use(await KvServer.start({ dataDir: `${folder}/running`, listen: "127.0.0.1:0" }));
  const sources = {
    variable: (name: string) => name === "BALSA_SERVERS" ? server.address : undefined,
    readFile: () => "",
  };
  const run = (words: readonly string[]): Promise<number> => runProgram([...words], new RecordedOutput(), sources);
  return { folder, address: server.address, clerk: stack.use(server.clerk()), run };
}

async function createStore(dataDir: string): Promise<void> {
  await (await KvServer.start({ dataDir, listen: "none" })).close();
}

const incomplete = [
  "put --data DIR",
  "put --data=DIR",
  "--data DIR put",
  "append --data DIR",
  "get --data=DIR",
  "mget --data DIR",
  "del --data=DIR",
  "del --prefix --data=DIR",
  "incr --data=DIR",
  "ttl --data=DIR",
  "cas --absent --data DIR",
  "scan --prefix --data=DIR",
  "put k v --idempotency-key --data=DIR",
];

slow.test("--data: a line that names a store and lacks a word uses no other store", async () => {
  await using stack = new AsyncDisposableStack();
  const { folder, clerk, run } = await setUp(stack);
  for (const node of ["node", "cluster/n1", "shards/c1"]) await createStore(`${folder}/${node}`);
  const accepted: string[] = [];
  for (const name of ["node", "cluster", "shards", "running"]) {
    for (const line of incomplete) {
      const exitCode = await run(line.split(" ").map((word) => word.replace("DIR", `${folder}/${name}`)));
      // `del` has no required word, so it opens the directory first, and that can fail.
      if (exitCode !== 2 && !(exitCode === 1 && line === "del --data=DIR")) accepted.push(`${name}: ${line}`);
    }
  }
  assertEquals([accepted, await clerk.count()], [[], 0]);
});

slow.test("--data: it is a key only after --, whatever the path is", async () => {
  await using stack = new AsyncDisposableStack();
  const { folder, address, clerk, run } = await setUp(stack);
  const lines = [
    ["put", "--data", folder],
    ["put", "--data", `${folder}/missing`],
    ["put", "--servers", address, "--data", `${folder}/running`],
  ];
  for (const words of lines) assertEquals([await run(words), await clerk.count()], [2, 0]);
  assertEquals([await run(["put", "--", "--data", folder]), await clerk.get("--data")], [0, folder]);
});
