/**
 * The real Deno starves its sockets as the simulator assumes, a node notices that, and its advice helps.
 */
import { assert, assertEquals } from "@std/assert";
import { freeAddress } from "../../support/free_ports.ts";
import { Subprocess } from "../../support/subprocess.ts";

/** Deno's default for `interval` is 61. */
function busyHost(interval: number, ...args: string[]): Subprocess {
  const program = [Deno.execPath(), "run", "-A", "--no-config", import.meta.resolve("./busy_host.ts")];
  return new Subprocess([...program, ...args], { env: { DENO_TOKIO_EVENT_INTERVAL: `${interval}` } });
}

Deno.test("busy host: a check returns only after the sockets were polled, which a node can hasten", async () => {
  await using host = busyHost(61, "setImmediate");
  const { plain, hastened } = JSON.parse(await host.line() ?? host.printed);
  assertEquals([plain.isRead, hastened.isRead], [true, true]);
  assert(plain.turns > 30 && hastened.turns < 20, host.printed);
});

for (
  const [remedy, interval, yieldsWith] of [["the variable", 1, "setImmediate"], ["a timer", 61, "setTimeout"]] as const
) {
  Deno.test(`busy host: with ${remedy}, a check is too quick to count as starvation`, async () => {
    await using host = busyHost(interval, yieldsWith);
    const { plain } = JSON.parse(await host.line() ?? host.printed);
    assert(plain.isRead && plain.turns < 5, host.printed);
  });
}

Deno.test("busy host: an embedded node warns on the console", async () => {
  const directory = await Deno.makeTempDir();
  await using _removal = { [Symbol.asyncDispose]: () => Deno.remove(directory, { recursive: true }) };
  await using host = busyHost(61, "setImmediate", directory, freeAddress(), freeAddress());
  await host.prints("The event loop is starved");
});
