/** Idempotency keys from curl and Python, through a relay that cuts connections. INCREMENTS sets their number. */
import { assert, assertEquals } from "@std/assert";
import { SeededRandom } from "../../../raft/testing/mod.ts";
import { startApiCluster } from "../../support/api_cluster.ts";
import { startRelay } from "../../support/cutting_relay.ts";

const increments = Number(Deno.env.get("INCREMENTS") ?? 1_000);
const clients = 8;

/** Reads idempotency keys, and repeats the increment of each until it succeeds. */
const python = `
import http.client, sys, time
connection = http.client.HTTPConnection(sys.argv[1], timeout=30)
for key in sys.stdin.read().split():
    while True:
        try:
            connection.request("POST", "/v1/increment/n", headers={"Idempotency-Key": f'"{key}"'})
            response = connection.getresponse()
            body = response.read().decode()
            if response.status == 200: break
            assert response.status in (503, 504), body
        except (OSError, http.client.HTTPException):
            connection.close()
        time.sleep(0.01)
    print(body, end="")
`;

/** Returns curl's configuration. The transfers share a connection, so curl also resends them without being asked. */
function curlConfig(address: string, keys: readonly string[]): string {
  const options = ["silent", "fail", "request POST", "retry 50", "retry-delay 1", "retry-all-errors", "noproxy *"];
  const transfer = (key: string) => [...options, `header "Idempotency-Key: ${key}"`, `url ${address}/v1/increment/n`];
  return keys.map((key) => transfer(key).join("\n")).join("\nnext\n");
}

async function run(program: string, args: string[], input: string, signal: AbortSignal): Promise<string> {
  const child = new Deno.Command(program, { args, stdin: "piped", stdout: "piped", signal }).spawn();
  const [{ success, stdout }] = await Promise.all([child.output(), new Blob([input]).stream().pipeTo(child.stdin)]);
  assert(success, `${program} has failed`);
  return new TextDecoder().decode(stdout);
}

Deno.test("api: increments with idempotency keys count once each, despite cuts and a killed leader", async () => {
  await using cleanup = new AsyncDisposableStack();
  const { cluster, apis } = await startApiCluster(cleanup);
  const random = new SeededRandom(1);
  const [addresses, underWay] = [Object.values(apis), Promise.withResolvers<void>()];
  let [responses, lost] = [0, 0];
  const relay = cleanup.use(
    await startRelay({
      target: () => addresses[random.integer(addresses.length)] ?? "",
      cuts(direction) {
        if (direction === "request") return random.chance(0.02);
        if (++responses > increments / 3) underWay.resolve();
        return random.chance(0.05) && ++lost > 0;
      },
    }),
  );
  const { signal } = cleanup.adopt(new AbortController(), (stop) => stop.abort());
  const keys = Array.from({ length: increments }, (_, at) => `order-${at}`);
  const outputs = Promise.all(Array.from({ length: clients }, (_, client) => {
    const own = keys.filter((_, at) => at % clients === client);
    return client % 2 === 0
      ? run("curl", ["--config", "-"], curlConfig(relay.address, own), signal)
      : run("python3", ["-c", python, relay.address], own.join(" "), signal);
  }));
  await Promise.race([underWay.promise, outputs]);
  const leader = await cluster.leader();
  await cluster.kill(leader);
  assert(responses < increments, "the leader was killed too late");
  cluster.start(leader);
  const sums = [...(await outputs).join("").matchAll(/"value":(\d+)/g)].map(([, sum]) => Number(sum));
  assertEquals(await cleanup.use(cluster.client()).get("n"), String(increments));
  // Each request has got the response of its one execution.
  assertEquals(sums.sort((one, other) => one - other), keys.map((_, at) => at + 1));
  assert(lost >= increments / 50, `only ${lost} responses were lost`);
});
