/**
 * Loads a copy of `raft/core/` whose `#private` fields are ordinary ones, so that a node can be cloned and compared.
 * Nothing else differs, and the core needs no code for the explorer.
 *
 * @module
 */
import { pathToFileURL } from "node:url";
import type { startElection, tickCampaign } from "../../raft/core/candidate.ts";
import type { Raft } from "../../raft/core/raft.ts";

/** What the explorer calls. */
export interface Core {
  readonly Raft: typeof Raft;
  readonly startElection: typeof startElection;
  readonly tickCampaign: typeof tickCampaign;
}

/** Returns the text to load for a file, whose path is relative to the repository root. */
export type Patch = (file: string, text: string) => string;

const folder = new URL("../../raft/core/", import.meta.url);

/** Loads the core, in which each `#field` is called `_field`. `patch` may plant a bug first. */
export async function loadCore(patch: Patch = (_, text) => text): Promise<Core> {
  const copy = await Deno.makeTempDir({ prefix: "balsa-explorer-" });
  try {
    for await (const { name } of Deno.readDir(folder)) {
      const text = patch(`raft/core/${name}`, await Deno.readTextFile(new URL(name, folder)));
      await Deno.writeTextFile(`${copy}/${name}`, text.replaceAll(/#(?=[a-zA-Z_])/g, "_"));
    }
    const { Raft } = await import(pathToFileURL(`${copy}/raft.ts`).href);
    const { startElection, tickCampaign } = await import(pathToFileURL(`${copy}/candidate.ts`).href);
    return { Raft, startElection, tickCampaign };
  } finally {
    await Deno.remove(copy, { recursive: true });
  }
}
