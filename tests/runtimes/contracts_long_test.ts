/** Runs the ports' contract suites on this Deno and the oldest Node and Bun. `main.ts` covers the other versions. */
import { assert, assertMatch } from "@std/assert";
import { oldest } from "../../tools/targets.ts";
import { TestCertificates } from "../support/certificates.ts";
import { freePorts } from "../support/free_ports.ts";
import { bundleSuites } from "./bundle_suites.ts";

const runtimes = {
  Deno: [Deno.execPath(), "run", "--quiet", "-A"],
  Node: ["npx", "--yes", "--prefer-offline", `node@${oldest.node}`],
  Bun: ["npx", "--yes", "--prefer-offline", `bun@${oldest.bun}`],
};

for (const [name, [program = "", ...flags]] of Object.entries(runtimes)) {
  Deno.test(`${name}: the contract suites pass, and workers of node:cluster cannot share a port`, async () => {
    using stack = new DisposableStack();
    const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
    const run = async (...args: unknown[]) => {
      const output = await new Deno.Command(program, { args: [...flags, ...args.map(String)], cwd }).output();
      const text = new TextDecoder().decode(output.stdout);
      assert(output.success, text + new TextDecoder().decode(output.stderr));
      return text;
    };
    await Deno.writeTextFile(`${cwd}/package.json`, '{ "type": "module" }');
    await bundleSuites(["contracts.ts", "cluster_workers.ts"], cwd);
    assertMatch(await run("cluster_workers.js", ...freePorts(1)), /^listens\nError: Cannot listen on /);
    const certificates = await TestCertificates.make();
    assertMatch(await run("contracts.js", certificates.directory, ...freePorts(3)), /^(\d+) of \1 passed$/m);
  });
}
