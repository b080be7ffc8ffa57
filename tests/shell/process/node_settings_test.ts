import { assertEquals, assertThrows } from "@std/assert";
import { nodeCommand } from "../../../shell/cli/node.ts";
import { UsageError } from "../../../shell/common/failure.ts";
import {
  fromArguments,
  nodeCommandLine,
  nodeFlags,
  type NodeSettings,
  toArguments,
  untilInputEndsFlag,
} from "../../../shell/process/node_settings.ts";

const node = { id: "n1", listen: "127.0.0.1:1", dataDir: "-a dir,with=signs", clusterName: "a b", isInsecure: false };
const allSettings: readonly NodeSettings[] = [
  { ...node, peers: { n1: "127.0.0.1:1", n2: "[::1]:2" } },
  { ...node, join: ["127.0.0.1:2", "host:3"], isInsecure: true },
  { ...node, join: ["host:3"], api: { listen: "127.0.0.1:4", idempotency: { retentionMs: 300_000 } } },
  { ...node, join: ["host:3"], backups: { directory: "b c", everyMs: 86_400_000, keep: 7 } },
  {
    ...node,
    join: ["host:3"],
    tls: { cert: "a b.crt", key: "-k", ca: "c,d" },
    maxRaftState: 1_000_000,
    upgradeAfterMs: 5_000,
  },
  { ...node, peers: { n1: "127.0.0.1:1" }, shards: { group: 7, controllers: ["127.0.0.1:5", "127.0.0.1:6"] } },
];

for (const settings of allSettings) {
  Deno.test(`these settings round-trip through the arguments of a child process: ${Object.keys(settings).join(", ")}`, () => {
    // The JSON round trip drops undefined properties.
    assertEquals(JSON.parse(JSON.stringify(fromArguments(toArguments(settings)))), settings);
  });
}

Deno.test("every flag of balsa node reaches a child process", () => {
  /** A valid value by flag, or else by placeholder. */
  const samples = { "--peers": "a=host:1", address: "host:1", count: "7", size: "2000000B", time: "5000ms" };
  const args = [untilInputEndsFlag];
  for (const [definition] of nodeCommand.options) {
    const [flag, placeholder] = definition.split(/ <|:/);
    if (flag === "--check" || flag === "--join") continue;
    const value = samples[flag] ?? nodeCommand.choices[flag.slice(2)]?.[0] ?? samples[placeholder] ?? "a";
    args.push(placeholder === undefined ? flag : `${flag}=${value}`);
  }
  assertEquals(toArguments(fromArguments(args)).sort(), args.sort(), "a setting's `write` must invert its `read`");
});

Deno.test("a child process may read the path in every flag of balsa node", () => {
  const flags = nodeCommand.options.flatMap(([definition]) =>
    /^--(\S+) <(?:directory|file):/.exec(definition)?.[1] ?? []
  );
  const args = ["--id=n1", "--listen=host:1", "--join=host:2", ...flags.map((flag) => `--${flag}=${flag}`)];
  const permission = nodeCommandLine(fromArguments(args)).find((word) => word.startsWith("--allow-read="));
  const readable = permission?.split(/[=,]/).slice(1);
  assertEquals(readable?.sort(), flags.sort(), "add the path to pathsOf in shell/process/node_settings.ts");
});

const usageErrors: readonly (readonly [args: string, message: string])[] = [
  ["--help", "`balsa node --help` and docs/flags.md list the flags"],
  ["n1 127.0.0.1:1", "Unexpected argument 'n1'"],
  ["--id n1 --listen 127.0.0.1:1 --join a:1", "--data are needed"],
  ["--id n1 --listen 127.0.0.1:1 --data d", "without --peers or --join"],
  ["--id n1 --listen 127.0.0.1:1 --data d --peers n1=a:1 --join a:1", "both --peers and --join"],
  ["--id n1 --listen 127.0.0.1:1 --data d --join a", `Cannot read --join "a"`],
  ["--id n1 --listen 127.0.0.1:1 --data d --frobnicate", "--frobnicate"],
  ["--id n1 --listen 127.0.0.1:1 --data d --join a:1 --api-retention 5m", "--api is missing"],
  ["--id n1 --listen 127.0.0.1:1 --data d --join a:1 --tls-key k", "without --tls-cert and --tls-ca"],
  ["--id n1 --listen 127.0.0.1:1 --data d --join a:1 --backup-keep 7", "--backups is missing"],
  ["--id n1 --listen 127.0.0.1:1 --data d --join a:1 --backups b --backup-keep 0", 'Cannot read --backup-keep "0"'],
  ["--id n1 --listen 127.0.0.1:1 --data d --join a:1 --backups b --backup-every 5ms", "of 1000ms or more"],
  [
    "--id n1 --listen 127.0.0.1:1 --data d --join a:1 --max-raft-state 0",
    "Cannot use --max-raft-state 0: write an amount of 1B or more",
  ],
];

for (const [args, message] of usageErrors) {
  Deno.test(`a child process rejects ${args}`, () => {
    assertThrows(() => fromArguments(args.split(" ")), UsageError, message);
  });
}

Deno.test("a local node may reach every local port, because members may join later, but may not reach other hosts", () => {
  const { listen } = node;
  const permission = nodeCommandLine({ ...node, peers: { n1: listen, n2: "127.0.0.2:2" } })
    .find((word) => word.startsWith("--allow-net"));
  assertEquals(permission, "--allow-net=127.0.0.1,localhost,[::1],127.0.0.2");
});

Deno.test("node flags: only a large machine raises the heap's limit, to half of its memory", () => {
  const heapOf = (gibibytes: number) => /--max-old-space-size=(\d+)/.exec(nodeFlags(gibibytes * 2 ** 30)[0]!)?.[1];
  assertEquals([1, 8, 32, Infinity].map(heapOf), [undefined, undefined, "16384", undefined]);
});
