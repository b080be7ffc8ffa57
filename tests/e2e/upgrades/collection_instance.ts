/**
 * One instance of an app with an embedded node, for `collection_deploy_long_test.ts`. Its argument is the JSON of an
 * {@link InstanceOptions}. It builds its indexes, and then writes until the key "quiet" exists. Any error ends it.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { collection } from "../../../kv/collections/mod.ts";
import { KvServer } from "../../../mod.ts";
import type { InstanceOptions } from "./instances.ts";

export const declarations = {
  old: {},
  new: { unique: { email: ["email"] }, indexes: { byTeam: ["team", "score"] } },
} as const;

/** The records from "seed-0" on, which the test inserts. */
export const seeded = 10_000;
export const teams = 8;

const below = (limit: number): number => Math.floor(Math.random() * limit);

/** Random values for all indexed fields. */
export function randomFields(): { email: string; team: number; score: number } {
  return { email: `${crypto.randomUUID()}@x`, team: below(teams), score: below(100) - 50 };
}

async function main({ node, release }: InstanceOptions): Promise<void> {
  const stop = Promise.withResolvers<void>();
  let isStopping = false;
  Deno.addSignalListener("SIGTERM", () => {
    isStopping = true;
    stop.resolve();
  });
  await using server = await KvServer.start(node);
  await using clerk = server.clerk({ timeoutMs: 60_000 });
  const users = collection(clerk, "app/users", declarations[release]);
  await users.sync({ onProgress: ({ index, done }) => console.log(`built ${index} ${done}`) });

  async function write(): Promise<void> {
    while (!isStopping && await clerk.get("quiet") === "") {
      const user = await users.insert(randomFields());
      if (release === "new") assertEquals(await users.getBy("email", user.email), user);
      await users.update(`seed-${below(seeded)}`, randomFields);
      if (below(3) > 0) console.log(`kept ${user.id}`);
      else if (await users.delete(user.id)) console.log(`deleted ${user.id}`);
      else throw new Error(`${user.id} was lost`);
    }
  }
  await Promise.all([write(), write()]);
  console.log("quiet");
  await stop.promise;
}

if (import.meta.main) await main(JSON.parse(Deno.args[0]!));
