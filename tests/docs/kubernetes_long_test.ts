/** The Kubernetes files agree with each other, and the commands in them and in the image work. */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { balsa, Machines } from "../support/machines.ts";
import { testNeeding } from "../support/requirements.ts";

const read = (name: string): string => Deno.readTextFileSync(new URL(`../../docs/deploy/${name}`, import.meta.url));
const [nodes = "", backup = "", restore = ""] = ["", "-backup", "-restore"].map((end) => read(`kubernetes${end}.yaml`));

Deno.test("Kubernetes: all pods are restricted, have requests, and share their image and addresses", () => {
  const restrictions = ["runAsNonRoot: true", "RuntimeDefault", "allowPrivilegeEscalation: false", "drop: [ALL]"];
  const shared = (file: string) => new Set(file.match(/image: \S+|balsa-\d\.[\w.]+:\d+|runAsUser: \d+/g));
  for (const file of [nodes, backup, restore]) {
    for (const line of restrictions) assertStringIncludes(file, line);
    assertMatch(file, /requests: \{ cpu: \w+, memory: \w+ \}/);
    assertEquals(shared(file), shared(nodes));
  }
  assertStringIncludes(nodes, "updateStrategy: { type: OnDelete, rollingUpdate: null }");
});

testNeeding("sh")(
  "Kubernetes: the CronJob keeps 14 backups, deletes none when it fails, and its backup is restored",
  async () => {
    await using machines = new Machines("n1");
    machines.start("n1");
    await machines.put("color", "blue", "n1");
    const { directory } = machines;
    const run = async (script: string, variables: Record<string, string> = {}): Promise<number> => {
      const env = { PATH: `${directory}:${Deno.env.get("PATH")}`, BALSA_SERVERS: machines.peers.n1!, ...variables };
      return (await new Deno.Command("sh", { args: ["-ec", script], cwd: directory, env }).output()).code;
    };
    const source = balsa.slice(1).filter((word) => word !== "-A").join(" ").replace(
      /--config=(?!\/)/,
      `$&${Deno.cwd()}/`,
    );
    const install = /^RUN (printf.*?)\nRUN/ms.exec(read("Dockerfile"))![1]!;
    await run(install.replaceAll("/usr/local/bin", ".").replace("deno", Deno.execPath()).replace("/balsa.js", source));

    const job = /- \|\n(.*?)\n +securityContext/s.exec(backup)![1]!;
    const names = () =>
      [...Deno.readDirSync(directory)].map(({ name }) => name).filter((name) => /^balsa-/.test(name)).sort();
    const old = Array.from({ length: 15 }, (_, at) => `balsa-${2000 + at}Z`);
    for (const name of old) await Deno.writeTextFile(`${directory}/${name}`, "");
    assertEquals([await run(job, { BALSA_CLUSTER: "other" }), names()], [1, old]);
    assertEquals([await run(job), names().slice(0, -1)], [0, old.slice(2)]);

    await machines.lose("n1");
    const settings = { BALSA_ID: "n1", BALSA_PEERS: `n1=${machines.peers.n1}`, BALSA_DATA: machines.dataDir("n1") };
    assertEquals(await run(`balsa snapshot restore ${names().at(-1)}`, settings), 0);
    machines.start("n1", { env: { BALSA_SERVERS: machines.peers.n1! } });
    assertEquals(await machines.get("color", "n1"), "blue");
  },
);
