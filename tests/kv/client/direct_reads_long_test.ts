/** Direct reads (see `direct_reads_test.ts`) with certificates. */
import { assertEquals } from "@std/assert";
import { KvServer, TokensClient } from "../../../mod.ts";
import { TestCertificates } from "../../support/certificates.ts";
import { until } from "../../support/until.ts";
import { assertCode } from "../assert_code.ts";

Deno.test("direct reads: in a cluster with tokens, the node's certificate needs none, and a client's does", async () => {
  const certificates = await TestCertificates.make();
  const tls = certificates.of("node");
  await using stack = new AsyncDisposableStack();
  const dataDir = stack.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
  const server = stack.use(await KvServer.start({ dataDir, listen: "127.0.0.1:0", tls, onEvent() {} }));
  const own = stack.use(server.clerk());
  const foreign = stack.use(server.clerk({ tls: certificates.of("client") }));
  await foreign.put("color", "blue");
  const tokens = stack.use(new TokensClient([server.address], { tls }));
  await tokens.add({ name: "root", read: true, write: true, admin: true, prefix: null });
  await until("a direct read", async () => {
    const { calls } = server.service.status();
    const color = own.get("color");
    const isDirect = server.service.status().calls !== calls;
    await assertCode(foreign.get("color"), "forbidden");
    assertEquals(await color, "blue");
    return isDirect;
  });
});
