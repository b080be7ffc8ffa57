/**
 * The flags that a `deno` subprocess needs to import packages.
 *
 * @module
 */
import { fileURLToPath } from "node:url";

/** Returns the flag that selects the stand-ins of `without_jsr/` if JSR cannot be reached. Run from the repository's root. */
export async function configFlags(): Promise<string[]> {
  const args = ["run", "-qA", fileURLToPath(new URL("../../without_jsr/config.ts", import.meta.url))];
  const { stdout } = await new Deno.Command(Deno.execPath(), { args, stderr: "inherit" }).output();
  return new TextDecoder().decode(stdout).split("\n").filter((flag) => flag !== "");
}
