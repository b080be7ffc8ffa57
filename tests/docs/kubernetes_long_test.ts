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
  assertMatch(nodes, /kind: PodDisruptionBudget\s.*maxUnavailable: 1\s/s);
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

/**
 * Stands in for kubectl. Each `sleep` is one step: the budget refuses at step 0, the last pod is evicted at 1, and its
 * replacement is unready at 2. A corrected file outdates it at 3, and all pods are ready at 5.
 */
const kubectl = `
  step=0
  sleep() { step=$((step + 1)); [ $step -lt 9 ]; }
  trap 'echo "Ended at $step"' EXIT
  kubectl() {
    case "$step $*" in
      *wait*observedGeneration*) ;;
      [013]*"get pods"*) echo balsa-2 ;;
      *"get pods"*) ;;
      [0-4]*get*readyReplicas*) echo 2 ;;
      *"get statefulset"*) echo 3 ;;
      [13]*/namespaces/default/pods/balsa-2/eviction*) grep -q '"name":"balsa-2"' ;;
      *) return 1 ;;
    esac
  }`;

testNeeding("sh")(
  "Kubernetes: rollout.sh waits for the budget, and picks up a correction after the last pod",
  async () => {
    const { code, stdout } = await new Deno.Command("sh", { args: ["-c", `${kubectl}\n${read("rollout.sh")}`] })
      .output();
    assertEquals([code, new TextDecoder().decode(stdout)], [0, "Evicted balsa-2\nEvicted balsa-2\nEnded at 5\n"]);
  },
);

function rollOut(standIn: string, seconds: string): Promise<Deno.CommandOutput> {
  return new Deno.Command("sh", { args: ["-c", `${standIn}\n${read("rollout.sh")}`, "sh", "default", seconds] })
    .output();
}

testNeeding("sh")("Kubernetes: rollout.sh names the next step after a time without progress", async () => {
  // The whole rollout takes longer than the limit, but no step does.
  assertEquals((await rollOut(kubectl, "10")).code, 0);
  const refusing = kubectl.replace('case "$step', 'case "0');
  const { code, stdout, stderr } = await rollOut(refusing, "10");
  assertEquals([code, new TextDecoder().decode(stdout)], [1, "Ended at 2\n"]);
  assertMatch(new TextDecoder().decode(stderr), /no progress for 10 s\. Outdated pods: balsa-2\n.*delete pod POD/s);
});

testNeeding("sh")("Kubernetes: rollout.sh gives up on a pod that never terminates", async () => {
  // Kubernetes accepts every eviction of a terminating pod, as on a machine that is down.
  const { code, stderr } = await rollOut(kubectl.replace('case "$step', 'case "1'), "10");
  assertEquals(code, 1);
  assertMatch(new TextDecoder().decode(stderr), /no progress for 10 s.*Terminating/s);
});

testNeeding("sh")("Kubernetes: rollout.sh rejects a limit that is not a number", async () => {
  const { code, stdout } = await rollOut(kubectl, "10m");
  assertEquals([code, new TextDecoder().decode(stdout)], [2, "Ended at 0\n"]);
});
