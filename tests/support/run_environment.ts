/**
 * Prepares the variables that all processes of a long run share. A variable that is already set keeps its value.
 *
 * @module
 */
import { execFileSync } from "node:child_process";

/** Sets `TEST_BUNDLES` (`bundles.ts`). Each run builds its own before any test starts, so none is stale or incomplete. */
export function provideBundles(): void {
  if (Deno.env.has("TEST_BUNDLES")) return;
  const directory = Deno.makeTempDirSync({ prefix: "balsa-bundles-" });
  addEventListener("unload", () => Deno.removeSync(directory, { recursive: true }));
  const args = ["run", "-qA", import.meta.resolve("./build_bundles.ts"), directory];
  Deno.env.set("TEST_BUNDLES", execFileSync(Deno.execPath(), args, { encoding: "utf8" }).trim());
}

/** Sets `SEED_OFFSET` (`seeds.ts`), and returns it. */
export function provideSeedOffset(): string {
  const offset = Deno.env.get("SEED_OFFSET") ?? `${Number.parseInt(currentCommit().slice(0, 7), 16)}`;
  Deno.env.set("SEED_OFFSET", offset);
  return offset;
}

function currentCommit(): string {
  try {
    return execFileSync("git", ["rev-parse", "HEAD"], { encoding: "utf8" });
  } catch (cause) {
    throw new Error("Cannot derive seeds from the commit: run in a Git clone, or set SEED_OFFSET", { cause });
  }
}
