/**
 * Runs three nodes and the gateway for `Deno.openKv`, each in its own process.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { nodeCommandLine } from "../../../shell/process/node_settings.ts";
import { freePorts } from "../../support/free_ports.ts";
import { balsa } from "../../support/machines.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { until } from "../../support/until.ts";

const root = new URL("../../../", import.meta.url);
const nodeProcess = new URL("../../../shell/node_process.ts", import.meta.url).href;

/** The environment variables that a program needs to access the gateway. */
export const environment = { DENO_KV_ACCESS_TOKEN: "any", NO_COLOR: "1" };

export class Gateway implements AsyncDisposable {
  /** The nodes. */
  readonly nodes: ProcessCluster;
  /** The URL for `Deno.openKv`. */
  readonly url: string;
  readonly #process: Deno.ChildProcess;

  private constructor(nodes: ProcessCluster, port: number) {
    this.nodes = nodes;
    this.url = `http://127.0.0.1:${port}`;
    this.#process = new Deno.Command(Deno.execPath(), {
      args: [...balsa, "connect", "--listen", `127.0.0.1:${port}`, "--servers", nodes.addresses.join(",")],
      cwd: root,
      stdin: "null",
      stdout: "null",
      stderr: "null",
    }).spawn();
  }

  /** Starts all processes, and waits until the gateway responds. */
  static async open(): Promise<Gateway> {
    const commandLine: typeof nodeCommandLine = (settings) =>
      nodeCommandLine(settings).map((word) => word.endsWith("/node_process.ts") ? nodeProcess : word);
    const gateway = new Gateway(ProcessCluster.start({ commandLine }), freePorts(1)[0] ?? 0);
    await until(
      "the gateway to respond",
      () => fetch(gateway.url).then((answer) => answer.text()).then(() => true, () => false),
    );
    return gateway;
  }

  /** Starts a program that has {@link url} as its first argument. */
  run(code: string, ...args: string[]): Deno.ChildProcess {
    return new Deno.Command(Deno.execPath(), {
      args: [
        "run",
        "--quiet",
        "--no-config",
        "--unstable-kv",
        "-A",
        `data:text/typescript,${encodeURIComponent(code)}`,
        this.url,
        ...args,
      ],
      env: environment,
      stdin: "null",
      stdout: "piped",
      stderr: "piped",
    }).spawn();
  }

  /** Kills the leader, restarts it, and waits until all members are reachable again. */
  async killLeader(): Promise<void> {
    const { name } = (await this.nodes.members()).find(({ isLeader }) => isLeader) ?? {};
    if (name === undefined) throw new Error("no node leads");
    await this.nodes.kill(name);
    this.nodes.start(name);
    await until(`${name} to be back`, async () => (await this.nodes.members()).every(({ isHeard }) => isHeard));
  }

  /** Stops all processes, and checks that the gateway exits cleanly on SIGTERM. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#process.kill("SIGTERM");
    const { code } = await this.#process.status;
    await this.nodes[Symbol.asyncDispose]();
    assertEquals(code, 0);
  }
}
