/**
 * Monitors three real nodes from outside: over HTTP, with `balsa status --check`, and with Prometheus if it is
 * installed.
 */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import type { ClusterStatus } from "../../../raft/server/status.ts";
import { anonymousHello, encodeHello } from "../../../raft/wire/hello.ts";
import { freePorts } from "../../support/free_ports.ts";
import { Machines } from "../../support/machines.ts";
import { lacks } from "../../support/requirements.ts";
import { until } from "../../support/until.ts";
import { TestCertificates } from "../../support/certificates.ts";
import { BrowserPage } from "../../runtimes/browser_page.ts";
import { skipsChromium } from "../../runtimes/chromium.ts";

const names = ["n1", "n2", "n3"];

/** Starts three nodes with HTTP endpoints, and returns the addresses of the endpoints. */
function startMonitored(machines: Machines, flags: readonly string[] = []): string[] {
  return freePorts(names.length).map((port, at) => {
    const http = `127.0.0.1:${port}`;
    machines.start(names[at] ?? "", { flags: [...machines.peersFlag(names), "--http", http, ...flags] });
    return http;
  });
}

/** Returns a node's HTTP response, or status 0 if the request fails. */
async function httpGet(address: string, path: string): Promise<{ readonly status: number; readonly text: string }> {
  try {
    const response = await fetch(`http://${address}${path}`);
    return { status: response.status, text: await response.text() };
  } catch {
    return { status: 0, text: "" };
  }
}

async function untilReady(endpoints: readonly string[]): Promise<void> {
  await until("all nodes to be ready", async () => {
    const answers = await Promise.all(endpoints.map((http) => httpGet(http, "/readyz")));
    return answers.every(({ status }) => status === 200);
  }, { timeoutMs: 30_000 });
}

Deno.test("monitoring: a node is ready while it has a leader, and status --check fails when a member is down", async () => {
  await using machines = new Machines(...names);
  const endpoints = startMonitored(machines);
  await untilReady(endpoints);
  const [first = "", second = ""] = endpoints;
  const check = ["status", "--check", ...machines.serversFlag("n1")];
  assertEquals((await machines.balsa(...check)).code, 0);

  await machines.kill("n3");
  const one = await machines.balsa(...check);
  assertEquals(one.code, 1);
  assertStringIncludes(one.err, "n3 at ");

  await machines.kill("n2");
  await until("n1 to notice that it has no leader", async () => (await httpGet(first, "/readyz")).status === 503, {
    timeoutMs: 10_000,
  });
  assertStringIncludes((await httpGet(first, "/readyz")).text, "knows no leader");
  assertEquals([(await httpGet(first, "/livez")).status, (await httpGet(second, "/livez")).status], [200, 0]);
  assertMatch((await httpGet(first, "/metrics")).text, /^balsa_has_leader 0$/m);
});

Deno.test("monitoring: in a cluster with TLS, each node reports the status of all members", async () => {
  const { cert, key, ca } = (await TestCertificates.make()).of("node");
  await using machines = new Machines(...names);
  const endpoints = startMonitored(machines, ["--tls-cert", cert, "--tls-key", key, "--tls-ca", ca]);
  await untilReady(endpoints);
  const found = async (http = ""): Promise<[ClusterStatus, string]> => {
    const cluster: ClusterStatus = JSON.parse((await httpGet(http, "/status.json")).text);
    return [cluster, cluster.members.map(({ id, kind }) => `${id} ${kind}`).join()];
  };
  for (const [at, http] of endpoints.entries()) {
    const [{ self, voters }, members] = await found(http);
    assertEquals([self, voters, members], [names[at], names, "n1 up,n2 up,n3 up"]);
  }
  await machines.kill("n3");
  await until("n1 to report n3 as down", async () => (await found(endpoints[0]))[1] === "n1 up,n2 up,n3 down");
});

Deno.test({
  name: "monitoring: the live page shows the leader and the unreachable nodes in a browser",
  ignore: await skipsChromium(),
  async fn() {
    await using machines = new Machines(...names);
    const endpoints = startMonitored(machines);
    await untilReady(endpoints);
    await using page = await BrowserPage.start();
    await page.open(`http://${endpoints[0]}/`);
    await page.untilText("#state", /^All 3 members answer; n\d leads term \d+\.$/);
    assertEquals([(await page.texts("#nodes article")).length, (await page.texts("#stage .node")).length], [3, 3]);
    await page.untilText("#leader", /^n\d$/);
    await page.untilText("#keys", /^0$/);
    await page.untilText("#rate", /^0$/);
    {
      await using clerk = machines.client();
      // The page computes the call rate from two consecutive polls, and skips a member that missed either poll. A
      // single put could thus go uncounted, so the put is repeated.
      await until("the curve to rise", async () => {
        await clerk.put("a", "b");
        return /peak [1-9]/.test((await page.texts("#peak")).join());
      }, { intervalMs: 100 });
    }
    await page.untilText("#keys", /^1$/);
    await machines.kill("n2", "n3");
    await page.untilText("#state", /^No majority: n2 and n3 do not answer n1\./);
    assertEquals(page.errors, []);
    await machines.kill("n1");
    // `untilText` would fail on the refused requests, which the console shows as errors.
    await until("the headline to change", async () => (await page.texts("#title")).includes("n1 does not answer"));
  },
});

interface Alert {
  readonly state: string;
  readonly labels: Readonly<Record<string, string>>;
}

Deno.test({
  name: "monitoring: Prometheus scrapes three nodes, promtool accepts the metrics, and an alert fires when a node dies",
  ignore: lacks("prometheus") || lacks("promtool"),
  async fn() {
    await using machines = new Machines(...names);
    const endpoints = startMonitored(machines);
    await untilReady(endpoints);
    await machines.put("a", "b", ...names);

    const promtool = new Deno.Command("promtool", { args: ["check", "metrics"], stdin: "piped", stderr: "piped" })
      .spawn();
    await new Response((await httpGet(endpoints[0] ?? "", "/metrics")).text).body?.pipeTo(promtool.stdin);
    const { code, stderr } = await promtool.output();
    assertEquals([code, new TextDecoder().decode(stderr)], [0, ""]);

    // Use the documented rules, but without their `for` delays.
    const rules = await Deno.readTextFile(new URL("../../../docs/monitoring/alerts.yml", import.meta.url));
    await Deno.writeTextFile(`${machines.directory}/alerts.yml`, rules.replaceAll(/ for: \w+/g, " for: 0s"));
    const scraped = { job_name: "balsa", static_configs: [{ targets: endpoints }] };
    const config = {
      global: { scrape_interval: "1s", evaluation_interval: "1s" },
      rule_files: ["alerts.yml"],
      scrape_configs: [scraped],
    };
    await Deno.writeTextFile(`${machines.directory}/prometheus.yml`, JSON.stringify(config));
    const [port] = freePorts(1);
    const prometheus = new Deno.Command("prometheus", {
      args: [
        `--config.file=${machines.directory}/prometheus.yml`,
        `--storage.tsdb.path=${machines.directory}/prometheus`,
        `--web.listen-address=127.0.0.1:${port}`,
      ],
      stdout: "null",
      stderr: "null",
    }).spawn();
    try {
      const answer = async (path: string) => {
        const { status, text } = await httpGet(`127.0.0.1:${port}`, `/api/v1/${path}`);
        return status === 200 ? JSON.parse(text).data : null;
      };
      await until("Prometheus to scrape all nodes", async () => {
        const found = await answer("query?query=sum(balsa_ready)");
        return found?.result[0]?.value[1] === "3";
      }, { timeoutMs: 30_000 });
      assertEquals((await answer("alerts")).alerts, []);
      await machines.kill("n2");
      let firing: string[] = [];
      await until("an alert to fire", async () => {
        const alerts: Alert[] = (await answer("alerts")).alerts;
        firing = alerts.filter(({ state }) => state === "firing")
          .map(({ labels }) => `${labels.alertname} ${labels.instance}`);
        return firing.includes(`BalsaNodeDown ${endpoints[1]}`);
      }, { timeoutMs: 30_000 });
    } finally {
      prometheus.kill();
      await prometheus.status;
    }
  },
});

Deno.test("monitoring: leaked connections do not lock out clients, operators or members", async () => {
  await using machines = new Machines(...names);
  const start = (name: string): void =>
    machines.start(name, { flags: [...machines.peersFlag(names), "--max-connections", "20"] });
  names.forEach(start);
  await machines.put("a", "b", ...names);
  const leaked: Deno.TcpConn[] = [];
  try {
    for (const address of Object.values(machines.peers)) {
      for (let count = 0; count < 100; count++) {
        const connection = await Deno.connect({ hostname: "127.0.0.1", port: Number(address.split(":")[1]) });
        leaked.push(connection);
        // Half of the connections never send a hello, the first message of the protocol.
        if (count % 2 === 0) await connection.write(encodeHello(anonymousHello));
      }
    }
    await machines.untilLogged("n1", /connectionsFull/);
    assertEquals(await machines.get("a", "n1"), "b");
    assertMatch(await machines.balsaOk("status", ...machines.serversFlag(...names)), /n1 .*\n.*n2 .*\n.*n3 /);
    await machines.stop("n2");
    start("n2");
    await machines.untilVoters(...names);
  } finally {
    for (const connection of leaked) connection.close();
  }
});

Deno.test("monitoring: OpenTelemetry receives the metrics, and the log records with their severity levels", async () => {
  const metrics = new Set<string>();
  const lines: string[] = [];
  await using collector = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen: () => {} }, async (request) => {
    const { resourceMetrics = [], resourceLogs = [] } = await request.json();
    for (const { scopeMetrics } of resourceMetrics) {
      for (const { scope, metrics: found } of scopeMetrics) {
        if (scope.name === "balsa") { for (const { name } of found) metrics.add(name); }
      }
    }
    for (const { scopeLogs } of resourceLogs) {
      for (const { logRecords } of scopeLogs) {
        for (const { severityText, body } of logRecords) lines.push(`${severityText} ${body.stringValue}`);
      }
    }
    return Response.json({});
  });
  await using machines = new Machines("n1");
  const env = {
    OTEL_DENO: "true",
    OTEL_EXPORTER_OTLP_PROTOCOL: "http/json",
    OTEL_METRIC_EXPORT_INTERVAL: "500",
    OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${collector.addr.port}`,
    OTEL_BLRP_SCHEDULE_DELAY: "500",
  };
  machines.start("n1", { env });
  await machines.put("a", "b", "n1");
  using wrongProtocol = await Deno.connect({ hostname: "127.0.0.1", port: Number(machines.peers.n1?.split(":")[1]) });
  await wrongProtocol.write(new TextEncoder().encode("GET / HTTP/1.1\r\n\r\n"));
  await until("metrics and log lines", () => {
    const isWarned = lines.some((line) => /^WARN .* connectionRefused: /.test(line));
    const isInformed = lines.some((line) => /^INFO .* leaderChanged: /.test(line));
    return isWarned && isInformed && metrics.has("balsa_ready") && metrics.has("balsa_command_duration_seconds");
  }, { timeoutMs: 20_000, details: () => `found ${[...metrics].join()} and ${lines.join("")}` });
});
