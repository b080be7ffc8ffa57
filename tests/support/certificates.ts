/**
 * Certificates for tests, good ones and others, made with `openssl`.
 *
 * @module
 */
import type { TlsOptions } from "../../raft/ports/tls_files.ts";
import { makeCertificates } from "../../shell/cli/tls.ts";

/** Options of a certificate. */
export interface CertificateWishes {
  /** Its common name, and the name of its files. */
  readonly name: string;
  /** The name of the signer's files: "ca" unless given. */
  readonly signer?: string;
  /** Its extensions; without any it is of X.509 version 1. */
  readonly extensions?: string;
  /** For how many days it is valid: 10 unless given, and it has expired with 0. */
  readonly days?: number;
  /** The common name, if it is another one. */
  readonly commonName?: string;
}

/** A directory with certificates, removed when the tests are over. */
export class TestCertificates {
  /** Where the files are. */
  readonly directory: string;

  private constructor(directory: string) {
    this.directory = directory;
  }

  /** An authority, `node` for this machine, and `client`, as `balsa tls init` makes them. */
  static async make(): Promise<TestCertificates> {
    const directory = await Deno.makeTempDir({ prefix: "balsa-tls-" });
    globalThis.addEventListener("unload", () => Deno.removeSync(directory, { recursive: true }));
    await makeCertificates({ directory, peers: { node: "127.0.0.1:1" }, days: 10 });
    return new TestCertificates(directory);
  }

  /** The files for a side that shows the certificate `name`. */
  of(name: string): TlsOptions {
    return { cert: this.path(`${name}.crt`), key: this.path(`${name}.key`), ca: this.path("ca.crt") };
  }

  /** The path of a file. */
  path(file: string): string {
    return `${this.directory}/${file}`;
  }

  /** Makes one more, with the key of its name if there is one. */
  async add({ name, signer = "ca", extensions = "", days = 10, commonName = name }: CertificateWishes): Promise<void> {
    const isNew = await Deno.stat(this.path(`${name}.key`)).then(() => false, () => true);
    const key = isNew
      ? ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", `${name}.key`]
      : ["-key", `${name}.key`];
    await this.openssl(["req", "-new", ...key, "-subj", `/CN=${commonName}`, "-out", `${name}.csr`]);
    const signing = signer === name
      ? ["-signkey", `${name}.key`]
      : ["-CA", `${signer}.crt`, "-CAkey", `${signer}.key`, "-CAcreateserial"];
    const file = extensions === "" ? [] : ["-extfile", "/dev/stdin"];
    const request = ["x509", "-req", "-in", `${name}.csr`, ...signing, "-days", `${days}`, ...file];
    await this.openssl([...request, "-out", `${name}.crt`], `${extensions}\n`);
  }

  /** Runs `openssl` in the directory; returns what it prints. */
  async openssl(args: readonly string[], input = ""): Promise<string> {
    const options = { cwd: this.directory, stdin: "piped", stdout: "piped", stderr: "piped" } as const;
    const process = new Deno.Command("openssl", { args: [...args], ...options }).spawn();
    const writer = process.stdin.getWriter();
    await writer.write(new TextEncoder().encode(input));
    // What it still has to say comes before it notices the end.
    if (args[0] !== "s_client") await writer.close();
    const { success, stdout, stderr } = await process.output();
    const text = new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr);
    if (!success && args[0] !== "s_client") throw new Error(`openssl ${args.join(" ")}: ${text}`);
    return text;
  }
}
