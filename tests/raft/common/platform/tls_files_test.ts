/** Tests reading certificates and keys that were reformatted by email, web pages or Windows tools. */
import { assertEquals, assertStringIncludes, assertThrows } from "@std/assert";
import { TlsFiles, TlsFilesError } from "../../../../raft/common/platform/tls_files.ts";
import { TestCertificates } from "../../../support/certificates.ts";
import { until } from "../../../support/until.ts";
import { testNeeding } from "../../../support/requirements.ts";
import { slow } from "../../../support/slow.ts";

const test = testNeeding("openssl");

function utf16(text: string): Uint8Array {
  return new Uint8Array(new Uint16Array([0xfeff, ...new TextEncoder().encode(text)]).buffer);
}

const forms: Record<string, (text: string) => string | Uint8Array> = {
  "blank lines": (text) => `\n\n${text.replaceAll("\n", "\n\n")}\n \n`,
  "a byte-order mark": (text) => `\ufeff${text}`,
  "text around the blocks": (text) => `Bag Attributes\n  friendlyName: Gr\u00fc\u00dfe -----\n${text}# the end`,
  "text in a code page": (text) => new Uint8Array([0xfc, 10, ...new TextEncoder().encode(text)]),
  "CRLF line endings": (text) => text.replaceAll("\n", "\r\n"),
  "indented lines": (text) => text.replace(/^/gm, "    "),
  "PowerShell's UTF-16 encoding": utf16,
};

for (const [form, change] of Object.entries(forms)) {
  test(`TLS files: files with ${form} are read correctly`, async () => {
    const files = (await TestCertificates.make()).of("node");
    const originals = new TlsFiles(files).contents;
    const changed = { cert: `${files.cert}.2`, key: `${files.key}.2`, ca: `${files.ca}.2` };
    for (const name of ["cert", "key", "ca"] as const) {
      const content = change(await Deno.readTextFile(files[name]));
      await Deno.writeFile(changed[name], typeof content === "string" ? new TextEncoder().encode(content) : content);
    }
    const { cert, key, ca } = new TlsFiles(changed).contents;
    assertEquals({ cert, key, ca }, { cert: originals.cert, key: originals.key, ca: originals.ca });
  });
}

test("TLS files: one file may hold certificate and key, and a missing key is reported", async () => {
  const certificates = await TestCertificates.make();
  const files = certificates.of("node");
  const both = certificates.path("both.pem");
  await Deno.writeTextFile(both, await Deno.readTextFile(files.key) + await Deno.readTextFile(files.cert));
  assertEquals(new TlsFiles({ ...files, cert: both, key: both }).contents.cert, new TlsFiles(files).contents.cert);
  assertThrows(() => new TlsFiles({ ...files, key: files.cert }), TlsFilesError, "not a private key in PEM format");
});

slow(test)(
  "TLS files: a failed load is retried, and until then the expiry is that of the certificate in use",
  async () => {
    const certificates = await TestCertificates.make();
    const extensions = "subjectAltName=IP:127.0.0.1";
    await certificates.add({ name: "renewed", extensions, days: 2 });
    const problems: string[] = [];
    const loaded = new TlsFiles(certificates.of("renewed"), (problem) => problems.push(problem));
    const { expiresMs } = loaded.contents.expiry;
    await certificates.add({ name: "renewed", extensions, days: 5 });
    const { now } = Date;
    try {
      // The issuer's clock is ahead of this machine's.
      Date.now = () => now() - 60_000;
      assertEquals(loaded.contents.expiry.expiresMs, expiresMs);
    } finally {
      Date.now = now;
    }
    assertStringIncludes(loaded.problem ?? "", "is not valid until");
    await until("the retry", () => loaded.contents.expiry.expiresMs > expiresMs);
    assertEquals([loaded.problem, problems.length], [null, 1]);
  },
);

test("TLS files: clients with the same files share one TLS context, and others do not", async () => {
  const certificates = await TestCertificates.make();
  const [first, second, other] = ["client", "client", "node"].map((name) => new TlsFiles(certificates.of(name)));
  const contexts = [first, first, second, other].map((files) => files!.contents.secureContext);
  assertEquals(contexts.map((context) => context === contexts[0]), [true, true, true, false]);
});
