/** Tests `nodeFromEnv()`. */
import { assertArrayIncludes, assertEquals, assertThrows } from "@std/assert";
import { nodeFromEnv, NodeOptionsError, replicate } from "../../../mod.ts";
import { variableOf } from "../../../raft/settings/environment.ts";
import { dashed } from "../../../raft/settings/flags.ts";
import { settingNames, switchNames } from "../../../raft/settings/server_settings.ts";
import { nodeCommand } from "../../../shell/cli/node.ts";
import { commands } from "../../../shell/cli/table.ts";
import { configOption, isSetting } from "../../../shell/cli/settings.ts";
import { identityOptions } from "../../../shell/common/target.ts";
import { freePorts } from "../../support/free_ports.ts";
import { slow } from "../../support/slow.ts";

const env = { BALSA_ID: "1_0", BALSA_LISTEN: "127.0.0.1:1", BALSA_JOIN: "a:1, b:2", BALSA_DATA: "data" };
const node = { id: "1_0", listen: "127.0.0.1:1", join: ["a:1", "b:2"], dataDir: "data" };

Deno.test("nodeFromEnv: unset and empty variables are left out, so that they override no default", () => {
  assertEquals(nodeFromEnv({ ...env, BALSA_HTTP: " ", BALSA_INSECURE: "0", BALSA_SERVERS: "other" }), node);
});

Deno.test("nodeFromEnv: variables have the units, quotes and comments that balsa node accepts", () => {
  const { onEvent, ...options } = nodeFromEnv({
    ...env,
    BALSA_ADVERTISE: "c:3",
    BALSA_CLUSTER: '"my shop" # quoted',
    BALSA_HTTP: "127.0.0.1:2",
    BALSA_INSECURE: "true",
    BALSA_MAX_CONNECTIONS: "10_000",
    BALSA_MAX_RAFT_STATE: "2MiB",
    BALSA_UPGRADE_AFTER: "1h",
    BALSA_BACKUPS: "saved",
    BALSA_BACKUP_EVERY: "1d",
    BALSA_BACKUP_KEEP: "7",
    BALSA_TLS_CERT: "crt",
    BALSA_TLS_KEY: "key",
    BALSA_TLS_CA: "ca",
    BALSA_TOKEN: "secret\n",
    BALSA_LOG_LEVEL: "warn",
  });
  assertEquals(typeof onEvent, "function");
  assertEquals(options, {
    ...node,
    advertise: "c:3",
    clusterName: "my shop",
    http: "127.0.0.1:2",
    insecure: true,
    maxConnections: 10_000,
    maxRaftState: 2 * 1024 * 1024,
    upgradeAfterMs: 3_600_000,
    backups: { directory: "saved", everyMs: 86_400_000, keep: 7 },
    tls: { cert: "crt", key: "key", ca: "ca" },
    token: "secret",
  });
});

Deno.test("nodeFromEnv: letter case and separators make no difference", () => {
  const spellings = [
    ["BALSA_INSECURE", "true", "TRUE"],
    ["BALSA_INSECURE", "false", "False"],
    ["BALSA_LOG_LEVEL", "info", "INFO"],
    ["BALSA_LOG_FORMAT", "json", "JSON"],
    ["BALSA_UPGRADE_AFTER", "never", "Never"],
    ["BALSA_UPGRADE_AFTER", "1h", "1H"],
    ["BALSA_QUOTA", "100MB", "100 mb"],
    ["BALSA_PREFERRED_LEADERS", "n1,n2", "n1 n2,"],
    ["BALSA_JOIN", "a:1,b:2", "# seeds\na:1 # east\nb:2 # west"],
  ] as const;
  for (const [variable, ...texts] of spellings) {
    const [plain, typed] = texts.map((text) => JSON.stringify(nodeFromEnv({ ...env, [variable]: text })));
    assertEquals(typed, plain, variable);
  }
});

Deno.test("nodeFromEnv: refuses a misspelt variable, but no setting of another command", () => {
  const read = () => nodeFromEnv({ ...env, BALSA_QOUTA: "1GB" });
  assertThrows(read, NodeOptionsError, 'BALSA_QOUTA is not a setting; did you mean "BALSA_QUOTA"?');
  const variables = (path: string, command: object): string[] => {
    const options: readonly (readonly string[])[] = Reflect.get(command, "options") ?? [];
    return options.flatMap(([flag = ""]) => /--([\w-]+)/.exec(flag)?.[1] ?? [])
      .filter((name) => isSetting(path, name)).map(variableOf);
  };
  const others = commands.flatMap((command) => variables(command.name, command));
  assertArrayIncludes(others, ["BALSA_SERVERS", "BALSA_CONTROLLERS"]);
  const unset = Object.fromEntries([...others, "BALSA_LOCK_TOKEN", "BALSA_PORT_7001_TCP"].map((name) => [name, ""]));
  assertEquals(nodeFromEnv({ ...unset, ...env }), node);
});

Deno.test("nodeFromEnv: every flag of balsa node has a variable", () => {
  const flags = [...nodeCommand.options ?? [], ...identityOptions].map(([flag]) => flag.slice(2).split(" ")[0]);
  // These are not options of a node: `--check` is a mode of the command, and a program mounts the HTTP API itself.
  const commandOnly = ["check", "api", "api-hosts", "api-origins", "api-retention"];
  assertEquals(flags.sort(), [...settingNames.map(dashed), ...switchNames.map(dashed), "token", ...commandOnly].sort());
});

Deno.test("nodeFromEnv: refuses each variable of balsa node that it cannot apply, whatever its value", () => {
  const read = [...settingNames, ...switchNames, "token"].map(dashed);
  const ignored = [...nodeCommand.options ?? [], ...identityOptions, configOption]
    .map(([flag]) => flag.slice(2).split(" ")[0] ?? "")
    .filter((name) => name !== "check" && !read.includes(name));
  assertEquals(ignored.length, 5);
  for (const variable of ignored.map(variableOf)) {
    assertEquals(nodeFromEnv({ ...env, [variable]: " " }), node);
    assertThrows(() => nodeFromEnv({ ...env, [variable]: '"open' }), NodeOptionsError, `Cannot use ${variable},`);
  }
});

Deno.test("nodeFromEnv: a settings file is refused before the settings that it would supply are missed", () => {
  assertThrows(() => nodeFromEnv({ BALSA_CONFIG: "node.toml" }), NodeOptionsError, "Cannot use BALSA_CONFIG");
});

slow.test("nodeFromEnv: needs no permission for the variables that it refuses", async () => {
  const allowed = [...settingNames, ...switchNames, "token"].map(dashed).map(variableOf);
  const module = new URL("../../../raft/settings/environment.ts", import.meta.url);
  const script = `import { nodeFromEnv } from "${module}"; console.log(nodeFromEnv().dataDir);`;
  const { stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: [
      "run",
      "--no-config",
      `--allow-env=${allowed}`,
      `data:text/javascript,${encodeURIComponent(script)}`,
    ],
    env: { ...env, BALSA_API: "127.0.0.1:2", BALSA_CONFIG: "node.toml" },
  }).output();
  assertEquals(new TextDecoder().decode(stdout), "data\n", new TextDecoder().decode(stderr));
});

Deno.test("nodeFromEnv: an error asks for no contacts if one of their variables is set", () => {
  for (const contacts of [{}, { BALSA_JOIN: "", BALSA_PEERS: "n1=a:1" }]) {
    const { message } = assertThrows(() => nodeFromEnv({ ...env, ...contacts, BALSA_ID: "" }), NodeOptionsError);
    assertEquals(message, "Cannot start a node: set BALSA_ID in the environment");
  }
});

Deno.test("nodeFromEnv: an error names the variable", () => {
  const invalid: readonly (readonly [Record<string, string>, string])[] = [
    [{ BALSA_ID: "", BALSA_DATA: "" }, "set BALSA_ID, BALSA_DATA in the environment"],
    [{ BALSA_ID: "", BALSA_JOIN: "" }, "set BALSA_ID in the environment, as well as BALSA_PEERS or BALSA_JOIN"],
    [{ BALSA_JOIN: "" }, "without BALSA_PEERS or BALSA_JOIN"],
    [{ BALSA_LISTEN: "host" }, 'Cannot read BALSA_LISTEN "host": "host" has no port'],
    [{ BALSA_TLS_KEY: "key" }, "without BALSA_TLS_CERT and BALSA_TLS_CA"],
    [{ BALSA_BACKUP_KEEP: "3" }, "BALSA_BACKUPS is missing"],
    [{ BALSA_INSECURE: "yes" }, 'BALSA_INSECURE: it is "yes"'],
    [{ BALSA_CLUSTER: '"open' }, "BALSA_CLUSTER: its opening quote is never closed"],
  ];
  for (const [more, message] of invalid) {
    assertThrows(() => nodeFromEnv({ ...env, ...more }), NodeOptionsError, message);
  }
});

slow.test("nodeFromEnv: a program starts with the options", async () => {
  const dataDir = await Deno.makeTempDir({ prefix: "balsa-env-" });
  const listen = `127.0.0.1:${freePorts(1)[0]}`;
  const own = { BALSA_ID: "n7", BALSA_LISTEN: listen, BALSA_PEERS: `n7=${listen}`, BALSA_DATA: dataDir };
  {
    const options = nodeFromEnv(own);
    await using app = await replicate({ ...options, state: () => ({ n: 0 }), commands: { add: (state) => ++state.n } });
    assertEquals([await app.call.add(), app.status().id], [1, "n7"]);
  }
  await Deno.remove(dataDir, { recursive: true });
});
