/**
 * Prepares the variables that all processes of a run share. Those that are provided keep a value that they have.
 *
 * @module
 */
import { execFileSync } from "node:child_process";

/** Keeps the user's proxy and colours away from the tests. */
export function ignoreUserSettings(): void {
  // It would override the NO_COLOR that tests give their subprocesses.
  Deno.env.delete("FORCE_COLOR");
  // Deno sends even requests for loopback to HTTP_PROXY. Not every program understands a range.
  const exempt = Deno.env.get("NO_PROXY") || Deno.env.get("no_proxy");
  const hosts = [exempt, "localhost,127.0.0.1,127.0.0.0/8,::1"].filter(Boolean).join();
  for (const name of ["NO_PROXY", "no_proxy"]) Deno.env.set(name, hosts);
}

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
