/** A node with a low limit on open files keeps working when it receives more connections than that limit. */
import { assert, assertEquals } from "@std/assert";
import { fileURLToPath } from "node:url";
import { Clerk } from "../../../mod.ts";
import { anonymousHello, encodeHello } from "../../../raft/wire/hello.ts";
import { freePorts } from "../../support/free_ports.ts";
import { until } from "../../support/until.ts";

const program = fileURLToPath(new URL("../../../shell/node_process.ts", import.meta.url));

// Only with all permissions can the node read its limit on open files from /proc.
const few = (dir: string): string[] => ["--no-prompt", "--allow-net", `--allow-read=${dir}`, `--allow-write=${dir}`];
const setups = [
  { name: "all permissions", permissions: () => ["-A"], limit: 200 },
  { name: "few permissions", permissions: few, limit: 200 },
  { name: "a limit too high to count at the start", permissions: few, limit: 1_400 },
];

for (const { name, permissions, limit } of setups) {
  const title = `with ${name}, a node keeps descriptors for its disk while both of its ports are flooded`;
  Deno.test(title, { ignore: Deno.build.os === "windows" }, async () => {
    await using cleanup = new AsyncDisposableStack();
    const dir = await Deno.makeTempDir({ prefix: "balsa-files-" });
    cleanup.defer(() => Deno.remove(dir, { recursive: true }));
    const [port = 0, httpPort = 0] = freePorts(2);
    const address = `127.0.0.1:${port}`;
    const flags = ["--id=n1", `--listen=${address}`, `--peers=n1=${address}`, `--http=127.0.0.1:${httpPort}`];
    const node = [Deno.execPath(), "run", "--no-config", ...permissions(dir), program, ...flags];
    const args = ["-c", `ulimit -n ${limit}; exec "$@" >"$0/log" 2>&1`, dir, ...node, `--data=${dir}/n1`];
    const child = new Deno.Command("sh", { args: [...args, "--max-raft-state=100000B"], stdin: "null" }).spawn();
    cleanup.defer(async () => {
      await Promise.try(() => child.kill("SIGKILL")).catch(() => {});
      await child.status;
    });
    const log = (): string => Deno.readTextFileSync(`${dir}/log`);
    const clerk = cleanup.use(new Clerk([address], { timeoutMs: 30_000 }));
    await clerk.put("key", "");
    const isLowered = (): boolean => /fewDescriptors: accepts up to \d+ client connections instead of 4096/.test(log());
    assertEquals(isLowered(), limit <= 1_024, log());

    const payloads = [encodeHello(anonymousHello), new Uint8Array(), new TextEncoder().encode("GET / HTTP/1.1\r\n")];
    for (const [target, payload] of [...payloads.map((one) => [port, one] as const), [httpPort, null] as const]) {
      for (let count = 0; count < (target === port ? limit + 20 : 220); count++) {
        const connection = cleanup.use(await Deno.connect({ port: target }));
        // The node may have closed the connection already.
        if (payload !== null) await connection.write(payload).catch(() => 0);
      }
    }
    await until("the log to name the limit", () => /client connections: .*\(ulimit -n\)/.test(log()), { details: log });
    const snapshots = async (): Promise<number> => (await clerk.status(address, { timeoutMs: 30_000 })).snapshotBytes;
    await until("a snapshot", async () => {
      await clerk.put("key", "x".repeat(60_000));
      return await snapshots() > 60_000;
    }, { timeoutMs: 30_000, details: log });
    const { maxConnections = Infinity } = await clerk.status(address, { timeoutMs: 30_000 });
    assert(isLowered() && maxConnections < 0.8 * limit, log());
    assertEquals(log().match(/ (failed|snapshotFailed):.*|too many open files/i), null);
  });
}
