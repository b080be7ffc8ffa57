/**
 * Tests what a cluster on 127.0.0.1 cannot show: host names, `0.0.0.0`, `--join`, TLS, dropped packets, a DNS outage,
 * distance and recovery. The steps are in `scenario.ts`.
 */
import { assert } from "@std/assert";
import { fileURLToPath } from "node:url";
import { configFlags } from "../../support/deno_config.ts";
import { balsaSources } from "../../support/machines.ts";
import { hostIps, inSandbox, run, whyNoSandbox } from "./sandbox.ts";

const skipReason = await whyNoSandbox();
if (skipReason !== null) console.warn(`Skipping the test on separate hosts, because ${skipReason}`);

Deno.test({
  name: "separate hosts: a cluster with names and TLS survives lost packets, a DNS outage, distance and a recovery",
  ignore: skipReason !== null,
  async fn() {
    const directory = await Deno.makeTempDir();
    try {
      // This also downloads the shell's packages, which is impossible in the sandbox.
      const peers = Object.keys(hostIps).map((host) => `${host}=${host}.balsa.test:7001`).join();
      await run([Deno.execPath(), ...balsaSources, "tls", "init", "--peers", peers, "--out", directory]);
      const scenario = fileURLToPath(new URL("scenario.ts", import.meta.url));
      const deno = [Deno.execPath(), "run", "--quiet", "--no-lock", ...await configFlags(), "-A"];
      const { success, stdout, stderr } = await inSandbox(...deno, scenario, directory, ...balsaSources).output();
      console.log(new TextDecoder().decode(stdout).trimEnd());
      assert(success, new TextDecoder().decode(stderr));
    } finally {
      await Deno.remove(directory, { recursive: true });
    }
  },
});
