/** Tests command lines with `--data` that lack a word, as when a script's variable is empty. */
import { assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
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

slow.test("--data: a directory that the user may not read counts as a store", async () => {
  await using stack = new AsyncDisposableStack();
  const { folder, clerk, run } = await setUp(stack);
  {
    // Root may read every directory.
    using _readDir = stub(Deno, "readDirSync", () => {
      throw new Deno.errors.PermissionDenied();
    });
    assertEquals(await run(["put", "--data", folder]), 2);
  }
  assertEquals(await clerk.count(), 0);
});

slow.test("--data: it stays a key before any other path, and with --servers", async () => {
  await using stack = new AsyncDisposableStack();
  const { folder, address, clerk, run } = await setUp(stack);
  Deno.writeTextFileSync(`${folder}/meta`, "");
  const lines = [
    ["put", "--data", folder],
    ["put", "--data", `${folder}/meta`],
    ["put", "--data", `${folder}/missing`],
    ["put", "--data", "x".repeat(5_000)],
    ["put", "--servers", address, "--data", `${folder}/running`],
    ["put", "--", "--data", `${folder}/running/`],
  ];
  for (const words of lines) {
    assertEquals([await run(words), await clerk.get("--data")], [0, words.at(-1)]);
  }
});
