/**
 * Measures Deno's own overhead per call: `bare_echo.ts [CONNECTIONS] [SECONDS]`. Each connection sends a 136-byte
 * request and waits for the 17-byte reply before it sends the next request, like a Clerk that makes put calls. Neither
 * side does any other work. Linux only.
 *
 * @module
 */
const [connections = "1000", seconds = "3", port = ""] = Deno.args;

/** User and system time of a process in microseconds. */
function cpuUs(pid: number): number[] {
  const fields = Deno.readTextFileSync(`/proc/${pid}/stat`).split(") ").at(-1)?.split(" ") ?? [];
  return [11, 12].map((at) => 10_000 * Number(fields[at]));
}

async function answer(connection: Deno.TcpConn): Promise<void> {
  const [request, reply] = [new Uint8Array(4096), new Uint8Array(17)];
  connection.setNoDelay(true);
  while (await connection.read(request).catch(() => null) !== null) void connection.write(reply);
}

async function sendRequests(hostname: string, port: number, count: () => boolean): Promise<void> {
  const [request, reply] = [new Uint8Array(136), new Uint8Array(4096)];
  using connection = await Deno.connect({ hostname, port });
  connection.setNoDelay(true);
  while (count()) {
    void connection.write(request);
    await connection.read(reply);
  }
}

if (port !== "") {
  for await (const connection of Deno.listen({ hostname: "127.0.0.1", port: Number(port) })) void answer(connection);
}
const address = { hostname: "127.0.0.1", port: 24_590 };
const args = ["run", "-A", "--no-config", import.meta.url, connections, seconds, `${address.port}`];
await using server = new Deno.Command(Deno.execPath(), { args }).spawn();
while (!await Deno.connect(address).then((probe) => (probe.close(), true), () => false));
const pids = [Deno.pid, server.pid];
const before = pids.map(cpuUs);
const endMs = performance.now() + 1000 * Number(seconds);
let calls = 0;
const count = (): boolean => (calls++, performance.now() < endMs);
await Promise.all(
  Array.from({ length: Number(connections) }, () => sendRequests(address.hostname, address.port, count)),
);
const [client, other] = pids.map((pid, at) =>
  cpuUs(pid).map((us, kind) => ((us - (before[at]?.[kind] ?? 0)) / calls).toFixed(1)).join(" + ")
);
console.log(
  `${Math.round(calls / Number(seconds))} calls/s; user + system time per call: client ${client}, server ${other} µs`,
);
server.kill("SIGKILL");
Deno.exit();
