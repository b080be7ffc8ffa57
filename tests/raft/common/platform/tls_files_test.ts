/** Tests reading certificates and keys, also reformatted ones, and reloading them during a rotation. */
import { assertEquals, assertMatch, assertStringIncludes, assertThrows } from "@std/assert";
import { stub } from "@std/testing/mock";
import { TlsFiles, TlsFilesError } from "../../../../raft/common/platform/tls_files.ts";
import { TestCertificates } from "../../../support/certificates.ts";
import { until } from "../../../support/until.ts";
import { testNeeding } from "../../../support/requirements.ts";
import { slow } from "../../../support/slow.ts";

const test = testNeeding("openssl");

function utf16(text: string): Uint8Array {
  return new Uint8Array(new Uint16Array([0xfeff, ...new TextEncoder().encode(text)]).buffer);
}

const forms: Record<string, (text: string) => string> = {
  "blank lines": (text) => `\n\n${text.replaceAll("\n", "\n\n")}\n \n`,
  "a byte-order mark": (text) => `\ufeff${text}`,
  "text around the blocks": (text) => `Bag Attributes\n  friendlyName: Gr\u00fc\u00dfe -----\n${text}# the end`,
  "CRLF line endings": (text) => text.replaceAll("\n", "\r\n"),
  "indented lines": (text) => text.replace(/^/gm, "    "),
};

for (const [form, change] of Object.entries(forms)) {
  test(`TLS files: files with ${form} are read correctly`, async () => {
    const files = (await TestCertificates.make()).of("node");
    const originals = new TlsFiles(files).refresh();
    const changed = { cert: `${files.cert}.2`, key: `${files.key}.2`, ca: `${files.ca}.2` };
    for (const name of ["cert", "key", "ca"] as const) {
      await Deno.writeTextFile(changed[name], change(await Deno.readTextFile(files[name])));
    }
    const { cert, key, ca } = new TlsFiles(changed).refresh();
    assertEquals({ cert, key, ca }, { cert: originals.cert, key: originals.key, ca: originals.ca });
  });
}

test("TLS files: a file in another encoding is refused by its name, and is not quoted", async () => {
  const files = (await TestCertificates.make()).of("node");
  const codePage = (text: string) => new Uint8Array([...new TextEncoder().encode(text), 0xfc]);
  for (const name of ["cert", "key", "ca"] as const) {
    for (const encode of [utf16, codePage]) {
      const path = `${files[name]}.2`;
      await Deno.writeFile(path, encode(await Deno.readTextFile(files[name])));
      const error = assertThrows(() => new TlsFiles({ ...files, [name]: path }), TlsFilesError);
      assertStringIncludes(error.message, `Cannot use ${path}: it is not UTF-8 text in PEM format; save it as UTF-8`);
      assertEquals(error.cause, undefined);
    }
  }
});

test("TLS files: one file may hold certificate and key, and a missing key is reported", async () => {
  const certificates = await TestCertificates.make();
  const files = certificates.of("node");
  const both = certificates.path("both.pem");
  await Deno.writeTextFile(both, await Deno.readTextFile(files.key) + await Deno.readTextFile(files.cert));
  assertEquals(new TlsFiles({ ...files, cert: both, key: both }).refresh().cert, new TlsFiles(files).refresh().cert);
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
    const { expiresMs } = loaded.refresh().expiry;
    await certificates.add({ name: "renewed", extensions, days: 5 });
    const { now } = Date;
    try {
      // The issuer's clock is ahead of this machine's.
      Date.now = () => now() - 60_000;
      assertEquals(loaded.refresh().expiry.expiresMs, expiresMs);
    } finally {
      Date.now = now;
    }
    assertStringIncludes(loaded.problem ?? "", "is not valid until");
    assertEquals(problems, [loaded.problem]);
    await until("the retry", () => loaded.refresh().expiry.expiresMs > expiresMs);
    assertEquals([loaded.problem, problems.length], [null, 1]);
  },
);

test("TLS files: clients with the same files share one TLS context, and others do not", async () => {
  const certificates = await TestCertificates.make();
  const [first, second, other] = ["client", "client", "node"].map((name) => new TlsFiles(certificates.of(name)));
  const contexts = [first, first, second, other].map((files) => files!.refresh().secureContext);
  assertEquals(contexts.map((context) => context === contexts[0]), [true, true, true, false]);
});

const dayMs = 24 * 60 * 60 * 1000;
const authority = "basicConstraints=critical,CA:TRUE";

/** Loads the pair "old" (20 days) of the CA "ca" (10 days). The pair "new" (30 days) is of "new-ca" (40 days). */
async function rotation() {
  const certificates = await TestCertificates.make();
  const extensions = "subjectAltName=IP:127.0.0.1";
  await certificates.add({ name: "old", extensions, days: 20 });
  await certificates.add({ name: "new-ca", signer: "new-ca", extensions: authority, days: 40 });
  await certificates.add({ name: "new", signer: "new-ca", extensions, days: 30 });
  const paths = { ...certificates.of("used"), ca: certificates.path("trusted.crt") };
  const read = (file: string) => Deno.readTextFileSync(certificates.path(file)).replaceAll("\r", "");
  const crt = (...names: string[]) => names.map((name) => read(`${name}.crt`)).join("");
  let changes = 0;
  const write = (path: string, text: string) => {
    Deno.writeTextFileSync(path, text);
    // Two quick writes can get the same time.
    changes++;
    Deno.utimeSync(path, changes, changes);
  };
  const trust = (...names: string[]) => write(paths.ca, crt(...names));
  const install = (name: string, ...intermediates: string[]) => {
    write(paths.cert, crt(name, ...intermediates));
    write(paths.key, read(`${name}.key`));
  };
  trust("ca");
  install("old");
  return { certificates, paths, files: new TlsFiles(paths), crt, trust, install };
}

slow(test)("TLS files: the working pair stays in use until the CA file accepts the new one", async () => {
  const { files, crt, trust, install } = await rotation();
  install("new");
  assertEquals(files.refresh().cert, crt("old"));
  assertMatch(files.problem ?? "", /^No authority in .* the old certificate and key stay in use$/);
  install("new", "ca");
  assertEquals(files.refresh().cert, crt("old"), "an unrelated certificate counts as an intermediate");
  install("new");
  trust("ca", "new-ca");
  assertEquals([files.refresh().cert, files.problem], [crt("new"), null]);
});

slow(test)("TLS files: keeping a pair does not keep a removed CA", async () => {
  const { files, crt, trust, install } = await rotation();
  trust("ca", "new-ca");
  assertEquals(files.refresh().authorities.length, 2);
  install("new");
  trust("ca");
  assertEquals([files.refresh().cert, files.refresh().ca], [crt("old"), crt("ca")]);
  install("old");
  trust("new-ca");
  assertEquals(files.refresh().ca, crt("new-ca"));
  assertMatch(files.mismatch ?? "", /^No authority in .* the same cluster$/);
});

slow(test)("TLS files: without a working pair, one of another CA is used, with a warning", async () => {
  const { paths, files: expired, crt, install } = await rotation();
  install("new");
  const laterMs = Date.now() + 25 * dayMs;
  using _ = stub(Date, "now", () => laterMs);
  for (const files of [expired, new TlsFiles(paths)]) {
    assertEquals(files.refresh().cert, crt("new"));
    assertMatch(files.mismatch ?? "", /^No authority in .* the same cluster$/);
  }
});

slow(test)("TLS files: the expiry follows the CA that has signed the certificate", async () => {
  const { certificates, files, trust, install } = await rotation();
  const daysLeft = () => Math.round((files.refresh().expiry.expiresMs - Date.now()) / dayMs);
  trust("ca", "new-ca");
  assertEquals(daysLeft(), 10);
  install("new");
  assertEquals(daysLeft(), 30);
  await certificates.add({ name: "office", extensions: authority, days: 50 });
  await certificates.add({ name: "desk", signer: "office", extensions: "extendedKeyUsage=clientAuth", days: 50 });
  install("desk", "office");
  assertEquals([daysLeft(), files.mismatch], [10, null]);
});

slow(test)("TLS files: a node whose CA file omits its own CA renews its certificate", async () => {
  const { paths, crt, trust, install } = await rotation();
  trust("new-ca");
  const files = new TlsFiles(paths);
  install("node");
  assertEquals([files.refresh().cert, files.problem], [crt("node"), null]);
});

slow(test)("TLS files: a client changes to a certificate of a CA that only the servers trust", async () => {
  const { certificates, paths, crt, install } = await rotation();
  install("client");
  const files = new TlsFiles(paths);
  await certificates.add({ name: "desk", signer: "new-ca", extensions: "extendedKeyUsage=clientAuth" });
  install("desk");
  assertEquals([files.refresh().cert, files.problem], [crt("desk"), null]);
});

slow(test)("TLS files: a kept certificate keeps its chain", async () => {
  const { paths, crt, install } = await rotation();
  install("old", "ca");
  const files = new TlsFiles(paths);
  install("new");
  assertEquals(files.refresh().cert, crt("old", "ca"));
});
