/** Follows "Free space after a deletion" in `docs/memory.md`, whose commands are in `docs/embed.md`. */
import { assert, assertEquals } from "@std/assert";
import { readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { KvServer } from "../../mod.ts";
import { freeAddress } from "../support/free_ports.ts";
import { runScript } from "../support/script.ts";

const guide = readFileSync(new URL("../../docs/embed.md", import.meta.url), "utf8");
const section = guide.slice(guide.indexOf("## Copy, back up and restore"));
const [save, restore] = [...section.matchAll(/^```sh\n([^`]+)/gm)].map(([, commands]) => commands);

const valueBytes = 100_000;
const keyCount = 20;

function bytesIn(directory: string): number {
  return readdirSync(directory).reduce((sum, name) => sum + statSync(`${directory}/${name}`).size, 0);
}

Deno.test("the guide's compaction frees the space of deleted keys, and keeps the others", async () => {
  using stack = new DisposableStack();
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => rmSync(path, { recursive: true }));
  const options = { dataDir: `${cwd}/data/web`, listen: freeAddress() };
  {
    await using server = await KvServer.start(options);
    await using clerk = server.clerk();
    await clerk.put("color", "blue");
    for (let item = 0; item < keyCount; item++) await clerk.put(`items/${item}`, "x".repeat(valueBytes));
    await clerk.deletePrefix("items/");
    await runScript(`export BALSA_SERVERS=${options.listen} BALSA_TIMEOUT=60s\n${save}`, cwd);
  }
  assert(bytesIn(options.dataDir) > keyCount * valueBytes, "a deletion alone frees space now; update the guide");

  await runScript(restore, cwd);
  {
    await using server = await KvServer.start(options);
    await using clerk = server.clerk();
    assertEquals([await clerk.get("color"), await clerk.count({ prefix: "items/" })], ["blue", 0]);
    await clerk.put("color", "green");
  }
  const leftBytes = bytesIn(options.dataDir);
  assert(leftBytes < valueBytes, `${leftBytes} bytes are left`);
});
