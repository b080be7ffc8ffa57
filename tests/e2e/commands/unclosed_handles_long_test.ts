/** A program that never closes its clients still exits on its own, but not while it is waiting for something. */
import { assert, assertEquals } from "@std/assert";
import { fileURLToPath } from "node:url";
import { Clerk, KvServer, replicate } from "../../../mod.ts";
import { TestCertificates } from "../../support/certificates.ts";
import type { Commands, Counter } from "../../runtimes/unclosed_handles.ts";
import { freePorts } from "../../support/free_ports.ts";
import { Subprocess } from "../../support/subprocess.ts";

const certificates = await TestCertificates.make();
const program = fileURLToPath(new URL("../../runtimes/unclosed_handles.ts", import.meta.url));
const run = [Deno.execPath(), "run", "--no-config", "--no-lock", "--quiet", "-A", program];

/** Asserts that a process exits successfully, without reporting that something keeps it running. */
async function assertExits(child: Subprocess): Promise<void> {
  assertEquals(await child.line(), null);
  assertEquals(await child.exit(), 0, child.printed);
}

for (const [name, tls] of Object.entries({ "plain text": undefined, TLS: certificates.of("node") })) {
  Deno.test(`a program that never closes its clients exits, unless it is waiting for something: ${name}`, async () => {
    const directory = await Deno.makeTempDir({ prefix: "balsa-unclosed-" });
    const [store = "", state = "", late = ""] = freePorts(3).map((port) => `127.0.0.1:${port}`);
    const node = (listen: string) => ({
      id: "n1",
      listen,
      peers: { n1: listen },
      dataDir: `${directory}/${listen}`,
      onEvent: () => {},
      ...(tls === undefined ? {} : { tls }),
    });
    const commands: Commands = { visit: (counter) => ++counter.visits };
    const start = (...parts: string[]): Subprocess =>
      new Subprocess([...run, ...parts, ...(tls === undefined ? [] : [certificates.directory])]);
    const seconds = (count: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, 1_000 * count));
    try {
      await using call = start("call", late, state);
      await using _server = await KvServer.start(node(store));
      await using counter = await replicate({ ...node(state), state: (): Counter => ({ visits: 0 }), commands });
      await using clerk = new Clerk([store], tls === undefined ? {} : { tls });

      await using idle = start("idle", store, state);
      assertEquals(await idle.line(), "done");
      await assertExits(idle);

      await using lock = start("lock", store, state);
      await using watch = start("watch", store, state);
      await using follow = start("follow", store, state);
      assertEquals(await lock.line(), "held");
      assertEquals(await watch.line(), "watching");
      assertEquals(await follow.line(), "1");
      for (const [step, text] of ["1", "2", "done"].entries()) {
        // Wait longer than any timer of an idle client.
        await seconds(0.7);
        await clerk.put("step", text);
        assertEquals(await watch.line(), text);
        await counter.call.visit();
        assertEquals(await follow.line(), String(step + 2));
      }
      await assertExits(watch);
      assert(lock.isRunning, "a program that holds a lock must keep running");

      assertEquals(await call.line(), "called");
      await using _late = await KvServer.start(node(late));
      assertEquals(await call.line(), "done");
      await assertExits(call);
    } finally {
      await Deno.remove(directory, { recursive: true });
    }
  });
}
