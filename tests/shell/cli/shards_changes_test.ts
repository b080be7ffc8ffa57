/** What the commands that reassign shards report if their wait fails. */
import { assertEquals, assertMatch, assertRejects } from "@std/assert";
import { stub } from "@std/testing/mock";
import { controllerClusterName } from "../../../kv/shards/config.ts";
import { KvServer } from "../../../mod.ts";
import { changeShards } from "../../../shell/cli/shards_changes.ts";
import { describeFailure, exitFailed } from "../../../shell/common/failure.ts";
import { slow } from "../../support/slow.ts";
import { RecordedOutput } from "../fakes.ts";

slow.test("shards join: if the wait for the shards fails, the message says that the change stands", async () => {
  await using stack = new AsyncDisposableStack();
  const dataDir = stack.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
  const server = await KvServer.start({ listen: "127.0.0.1:0", clusterName: controllerClusterName, dataDir });
  const servers = [stack.use(server).address];
  const output = new RecordedOutput();
  const target = { servers, timeoutMs: 100, asJson: false, tls: undefined, token: undefined, output };
  // No server of the group answers at the controller's address.
  const joining = changeShards(target, (controller) => controller.join({ 1: servers }, { asksServers: false }));
  const { message, exitCode } = describeFailure(await assertRejects(() => joining));
  assertMatch(message, /within 100 ms.*\nThe change stands as configuration 1, .*balsa shards status$/);
  assertEquals(exitCode, exitFailed);
});

Deno.test("shards leave: waits until the group has passed on its shards, and says if it is still needed", async () => {
  const output = new RecordedOutput();
  const target = { servers: ["127.0.0.1:1"], timeoutMs: 100, asJson: false, tls: undefined, token: undefined, output };
  const waitedFor: number[] = [];
  using stubs = new DisposableStack();
  await changeShards(target, (controller) => {
    stubs.use(stub(controller, "query", () => Promise.resolve({ shards: [2] })));
    stubs.use(stub(controller, "settled", () => Promise.resolve()));
    stubs.use(stub(controller, "passedOn", (group) => waitedFor.push(group)));
    stubs.use(stub(controller, "released", () => Promise.resolve(false)));
    return Promise.resolve({ kind: "changed", configuration: { number: 3, shards: [1] } });
  }, 2);
  assertEquals(waitedFor, [2]);
  assertMatch(output.notes.join("\n"), /Keep group 2's servers running/);
});
