/**
 * The flags that a `deno` subprocess needs to import packages.
 *
 * @module
 */
import { fileURLToPath } from "node:url";

/**
 * Returns the flag that selects the stand-in packages in `without_jsr/` if JSR is unreachable, and no flags otherwise.
 * `packages` says which packages the subprocess imports. Its working directory must be the repository's root.
 */
export async function configFlags(packages: "all" | "shell" = "all"): Promise<string[]> {
  const args = ["run", "-qA", fileURLToPath(new URL("../../without_jsr/config.ts", import.meta.url)), packages];
  const { stdout } = await new Deno.Command(Deno.execPath(), { args, stderr: "inherit" }).output();
  return new TextDecoder().decode(stdout).split("\n").filter((flag) => flag !== "");
}
