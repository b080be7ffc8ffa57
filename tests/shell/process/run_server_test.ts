/**
 * Tests how a server exits after a failure or on request. Nodes, coordinators and shard servers share this code.
 */
import { assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import process from "node:process";
import { KvServer, MemoryPlatform } from "../../../mod.ts";
import { choosePorts } from "../../../shell/process/local_cluster.ts";
import { eachLine } from "../../../raft/common/encoding/text.ts";
import { fromArguments, nodeCommandLine, untilInputEndsFlag } from "../../../shell/process/node_settings.ts";
import { runServer, type StartServer } from "../../../shell/process/run_server.ts";
import { testNeeding } from "../../support/requirements.ts";
import { slow } from "../../support/slow.ts";

const settings = {
  id: "n1",
  listen: "127.0.0.1:7001",
  peers: { n1: "127.0.0.1:7001" },
  dataDir: "data",
  clusterName: "balsa",
  isInsecure: false,
};

/**
 * Returns a function that starts fake servers, together with counts of starts and disposals. Each fake server calls
 * `onRunning` immediately.
 */
function counted(onRunning: (onStopped: (reason: Error) => void) => void) {
  const counts = { started: 0, disposed: 0 };
  const start: StartServer = ({ onStopped }) => {
    counts.started++;
    onRunning((reason) => onStopped?.(reason));
    return Promise.resolve({
      address: "127.0.0.1:7001",
      [Symbol.asyncDispose]: () => {
        counts.disposed++;
        return Promise.resolve();
      },
    });
  };
  return { counts, start };
}

Deno.test("server: after a failure it is not restarted, and the exit code is 1", async () => {
  const { counts, start } = counted((onStopped) => onStopped(new Error("the disk is full")));
  assertEquals(await runServer(settings, start, new AbortController().signal), 1);
  assertEquals(counts, { started: 1, disposed: 1 });
});

Deno.test("server: on a stop request the server is disposed of, which transfers leadership, and the exit code is 0", async () => {
  const stop = new AbortController();
  const { counts, start } = counted(() => stop.abort());
  assertEquals(await runServer(settings, start, stop.signal), 0);
  assertEquals(counts, { started: 1, disposed: 1 });
});

const firstLines = {
  "--data d": "127.0.0.1:7001, data in d; in another terminal, run: balsa shell",
  "--data d --listen 127.0.0.1:9":
    "127.0.0.1:9, data in d; in another terminal, run: balsa shell --servers 127.0.0.1:9",
  "--data d --listen 127.0.0.1:9 --id n1 --peers n1=127.0.0.1:9": "127.0.0.1:9, data in d",
};
for (const [flags, expected] of Object.entries(firstLines)) {
  Deno.test(`server: with ${flags}, the log begins with the address`, async () => {
    const stop = new AbortController();
    const lines: string[] = [];
    using _info = stub(console, "info", (line: string) => {
      lines.push(line.replace(/^\S+ info n1 /, ""));
      if (line.includes("listening")) stop.abort();
    });
    const platform = Object.assign(new MemoryPlatform(), { freeDescriptors: () => 10_000 });
    await runServer(
      fromArguments(flags.split(" ")),
      (options) => KvServer.start({ ...options, platform }),
      stop.signal,
    );
    assertEquals(lines.slice(0, 2), [
      `listening: listens on ${expected}`,
      "connectionLimit: accepts up to 4096 client connections",
    ]);
  });
}

for (const signal of ["SIGTERM", "SIGINT"] as const) {
  slow(testNeeding("a POSIX system"))(
    `server: under a supervisor, with empty standard input, it runs until ${signal} and exits with 0`,
    async () => {
      const dataDir = await Deno.makeTempDir({ prefix: "balsa-stop-" });
      const address = `127.0.0.1:${choosePorts(0, 1)[0]}`;
      const args = nodeCommandLine({ ...settings, listen: address, peers: { n1: address }, dataDir })
        .filter((word) => word !== untilInputEndsFlag);
      const child = new Deno.Command(Deno.execPath(), { args, stdin: "null", stdout: "piped", stderr: "null" }).spawn();
      try {
        let hasLed = false;
        for await (const line of eachLine(child.stdout)) {
          hasLed = line.endsWith("n1 leaderChanged: leads term 2");
          if (hasLed) break;
        }
        if (hasLed) child.kill(signal);
        assertEquals([(await child.status).code, hasLed], [0, true]);
      } finally {
        await Deno.remove(dataDir, { recursive: true });
      }
    },
  );
}

slow.test("server: a child process follows a memory limit that only its parent may read", async () => {
  using _limit = stub(process, "constrainedMemory", () => 2 ** 30);
  const dataDir = await Deno.makeTempDir({ prefix: "balsa-limit-" });
  const address = `127.0.0.1:${choosePorts(0, 1)[0]}`;
  const args = nodeCommandLine({ ...settings, listen: address, peers: { n1: address }, dataDir });
  const child = new Deno.Command(Deno.execPath(), { args, stdin: "piped", stdout: "piped" }).spawn();
  try {
    let quota: string | undefined;
    for await (const line of eachLine(child.stdout)) {
      quota = /The quota is now (.*?),/.exec(line)?.[1];
      if (quota !== undefined) break;
    }
    assertEquals(quota, "320 MiB");
  } finally {
    await child.stdin.close();
    await child.status;
    await Deno.remove(dataDir, { recursive: true });
  }
});
