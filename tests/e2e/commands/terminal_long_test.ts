/**
 * Uses `balsa start` on a terminal, as a new user does, under awkward conditions: the terminal device cannot be
 * reopened, as after `su`; it reports 0 columns, as in a container; and the data directory has a comma in its name.
 *
 * @module
 */
import { assertEquals, assertMatch } from "@std/assert";
import { freePorts } from "../../support/free_ports.ts";
import { balsa } from "../../support/machines.ts";
import { shellCommand, Terminal } from "../../support/terminal.ts";

function openTerminal(directory: string): Terminal {
  // The command below removes all permissions from the terminal device. Root would ignore that, unless it drops these
  // capabilities.
  const drop = Deno.uid() === 0 ? ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] : [];
  const flags = ["--data", `${directory}/Ada, Inc`, "--port", `${freePorts(1)[0]}`];
  const command = shellCommand([...drop, Deno.execPath(), ...balsa, "start", ...flags]);
  return new Terminal(`stty cols 0 rows 0 && chmod 0 "$(tty)" && exec ${command}`, directory);
}

Deno.test({
  name: "terminal: a user pastes JSON, lists keys, and watches a failover",
  ignore: Deno.build.os !== "linux",
  async fn() {
    const directory = await Deno.makeTempDir();
    await using cleanup = new AsyncDisposableStack();
    cleanup.defer(() => Deno.remove(directory, { recursive: true }));
    await using terminal = openTerminal(directory);
    await terminal.type("", /balsa> $/);
    assertEquals(terminal.shown.match(/.*(?:warn|error).*/i), null);

    await terminal.type("put user {\r", /\.\.\.> $/);
    await terminal.type('\t"name": "Ada"\r}\r', /ok\nbalsa> $/);
    await terminal.type("put user [\r", /\.\.\.> $/);
    await terminal.type("\x03", /balsa> $/);
    await terminal.type("get user\r", /\n\{\n\s*"name": "Ada"\n\}\nbalsa> $/);
    await terminal.type("put color blue\r", /ok\nbalsa> $/);
    await terminal.type("scan --prefix c\r", /color +1 +blue\n[^]*balsa> $/);

    const [, leader] = await terminal.type("leader\r", /(n\d) at .*\nbalsa> $/) ?? [];
    const other = leader === "n1" ? "n2" : "n1";
    await terminal.type("stop leader --kill\r", new RegExp(`${leader} is stopped; 2 of 3 nodes are up\nbalsa> $`));
    await terminal.type("append color -green\r", /ok\nbalsa> $/);
    await terminal.type(`stop ${other}\r`, /1 of 3 nodes is up, so calls wait.*\nbalsa> $/);
    await terminal.type(`restart ${leader}\r`, /2 of 3 nodes are up\nbalsa> $/);
    await terminal.type("get color\r", /blue-green\nbalsa> $/);
    await terminal.type("stop n4\r", /the nodes are n1, n2, n3[^]*balsa> $/);
    assertEquals(terminal.shown.match(/.*unexpectedly.*/), null);
    assertEquals(await terminal.exit(), 0);
    assertMatch(await Deno.readTextFile(`${directory}/balsa/history`), /^put user \{ "name": "Ada" \}\nget user\n/);
  },
});
