/** Tests relative paths. The program runs in a subprocess, because all tests share the working directory. */
import { assert } from "@std/assert";
import { TestCertificates } from "../../../support/certificates.ts";

Deno.test("paths: data, backups, certificates and jobs stay in place after chdir", async () => {
  const { directory: cwd } = await TestCertificates.make();
  const args = ["run", "-A", "--no-config", import.meta.resolve("./changing_directory.ts")];
  const { success, stderr } = await new Deno.Command(Deno.execPath(), { args, cwd }).output();
  assert(success, new TextDecoder().decode(stderr));
});
