/** A server holds only a few snapshots for its clients, so it must notice those that nobody reads any more. */
import { assertGreater } from "@std/assert";
import { KvServer } from "../../../mod.ts";
import { slow } from "../../support/slow.ts";

slow.test("exports that end early do not block a backup", async () => {
  using stack = new DisposableStack();
  const directory = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  await using server = await KvServer.start({ dataDir: `${directory}/data`, listen: "none" });
  await using clerk = server.clerk();
  await Promise.all(Array.from({ length: 200 }, (_, at) => clerk.put(`k${at}`, "x".repeat(10_000))));
  for (let count = 0; count < 4; count++) {
    for await (const _ of clerk.snapshot()) break;
  }
  await server.saveBackup(`${directory}/backup`);
  assertGreater(Deno.statSync(`${directory}/backup`).size, 0);
});
