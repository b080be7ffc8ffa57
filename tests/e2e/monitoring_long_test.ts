/**
 * Three real nodes, watched from outside: over HTTP, by Prometheus where it is installed, and by `balsa status --check`.
 */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import type { ClusterStatus } from "../../raft/service/status.ts";
import { anonymousHello, encodeHello } from "../../raft/wire/hello.ts";
import { freePorts } from "../support/free_ports.ts";
import { Machines } from "../support/machines.ts";
import { until } from "../support/until.ts";
import { TestCertificates } from "../support/certificates.ts";
import { BrowserPage } from "../runtimes/browser_page.ts";
import { skipsChromium } from "../runtimes/chromium.ts";

const names = ["n1", "n2", "n3"];

/** Starts three nodes, each with an address for HTTP; returns these. */
function startWatched(machines: Machines, flags: readonly string[] = []): string[] {
  return freePorts(names.length).map((port, at) => {
    const http = `127.0.0.1:${port}`;
    machines.start(names[at] ?? "", { flags: [...machines.peersFlag(names), "--http", http, ...flags] });
    return http;
  });
}

/** What a node answers; status 0 if it does not. */
async function ask(address: string, path: string): Promise<{ readonly status: number; readonly text: string }> {
  try {
    const response = await fetch(`http://${address}${path}`);
    return { status: response.status, text: await response.text() };
  } catch {
    return { status: 0, text: "" };
  }
}

async function untilReady(https: readonly string[]): Promise<void> {
  await until("all nodes to be ready", async () => {
    const answers = await Promise.all(https.map((http) => ask(http, "/readyz")));
    return answers.every(({ status }) => status === 200);
  }, { timeoutMs: 30_000 });
}

Deno.test("watched: ready is a node with a leader; the check fails when a member is down", async () => {
  await using machines = new Machines(...names);
  const https = startWatched(machines);
  await untilReady(https);
  const [first = "", second = ""] = https;
  const check = ["status", "--check", ...machines.serversFlag("n1")];
  assertEquals((await machines.balsa(...check)).code, 0);

  await machines.kill("n3");
  const one = await machines.balsa(...check);
  assertEquals(one.code, 1);
  assertStringIncludes(one.err, "n3 at ");

  await machines.kill("n2");
  await until("n1 to miss its leader", async () => (await ask(first, "/readyz")).status === 503, { timeoutMs: 10_000 });
  assertStringIncludes((await ask(first, "/readyz")).text, "knows no leader");
  assertEquals([(await ask(first, "/livez")).status, (await ask(second, "/livez")).status], [200, 0]);
  assertMatch((await ask(first, "/metrics")).text, /^balsa_has_leader 0$/m);
});

async function isInstalled(command: string): Promise<boolean> {
  const looked = new Deno.Command(command, { args: ["--version"], stdout: "null", stderr: "null" });
  // Throws at once when there is no such command.
  return await Promise.try(() => looked.output()).then(({ success }) => success, () => false);
}

Deno.test("watched: each node tells how all members are, with certificates too", async () => {
  const { cert, key, ca } = (await TestCertificates.make()).of("node");
  await using machines = new Machines(...names);
  const https = startWatched(machines, ["--tls-cert", cert, "--tls-key", key, "--tls-ca", ca]);
  await untilReady(https);
  const found = async (http = ""): Promise<[ClusterStatus, string]> => {
    const cluster: ClusterStatus = JSON.parse((await ask(http, "/status.json")).text);
    return [cluster, cluster.members.map(({ id, kind }) => `${id} ${kind}`).join()];
  };
  for (const [at, http] of https.entries()) {
    const [{ self, voters }, members] = await found(http);
    assertEquals([self, voters, members], [names[at], names, "n1 up,n2 up,n3 up"]);
  }
  await machines.kill("n3");
  await until("n1 to miss n3", async () => (await found(https[0]))[1] === "n1 up,n2 up,n3 down");
});

Deno.test({
  name: "watched: the page says in a browser who leads, and who does not answer",
  ignore: await skipsChromium(),
  async fn() {
    await using machines = new Machines(...names);
    const https = startWatched(machines);
    await untilReady(https);
    await using page = await BrowserPage.start();
    await page.open(`http://${https[0]}/`);
    await page.untilText("#state", /^All 3 members answer; n\d leads term \d+\.$/);
    assertEquals([(await page.texts("#nodes article")).length, (await page.texts("#stage .node")).length], [3, 3]);
    await machines.kill("n2", "n3");
    await page.untilText("#state", /^No majority: n2 and n3 do not answer n1\./);
    assertEquals(page.errors, []);
  },
});

interface Alert {
  readonly state: string;
  readonly labels: Readonly<Record<string, string>>;
}

Deno.test({
  name: "watched: Prometheus reads three nodes, promtool finds nothing wrong, and an alert fires when a node dies",
  ignore: !await isInstalled("prometheus") || !await isInstalled("promtool"),
  async fn() {
    await using machines = new Machines(...names);
    const https = startWatched(machines);
    await untilReady(https);
    await machines.put("a", "b", ...names);

    const promtool = new Deno.Command("promtool", { args: ["check", "metrics"], stdin: "piped", stderr: "piped" })
      .spawn();
    await new Response((await ask(https[0] ?? "", "/metrics")).text).body?.pipeTo(promtool.stdin);
    const { code, stderr } = await promtool.output();
    assertEquals([code, new TextDecoder().decode(stderr)], [0, ""]);

    // The rules as they are, but for the minutes that an alert waits for.
    const rules = await Deno.readTextFile(new URL("../../docs/monitoring/alerts.yml", import.meta.url));
    await Deno.writeTextFile(`${machines.directory}/alerts.yml`, rules.replaceAll(/ for: \w+/g, " for: 0s"));
    const scraped = { job_name: "balsa", static_configs: [{ targets: https }] };
    const config = {
      global: { scrape_interval: "1s", evaluation_interval: "1s" },
      ...{ rule_files: ["alerts.yml"], scrape_configs: [scraped] },
    };
    await Deno.writeTextFile(`${machines.directory}/prometheus.yml`, JSON.stringify(config));
    const [port] = freePorts(1);
    const prometheus = new Deno.Command("prometheus", {
      args: [
        `--config.file=${machines.directory}/prometheus.yml`,
        `--storage.tsdb.path=${machines.directory}/prometheus`,
        `--web.listen-address=127.0.0.1:${port}`,
      ],
      ...{ stdout: "null", stderr: "null" },
    }).spawn();
    try {
      const answer = async (path: string) => {
        const { status, text } = await ask(`127.0.0.1:${port}`, `/api/v1/${path}`);
        return status === 200 ? JSON.parse(text).data : null;
      };
      await until("Prometheus to read all nodes", async () => {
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
        return firing.includes(`BalsaNodeDown ${https[1]}`);
      }, { timeoutMs: 30_000 });
    } finally {
      prometheus.kill();
      await prometheus.status;
    }
  },
});

Deno.test("watched: what clients have leaked shuts out neither clients nor operators nor members", async () => {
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
        // Half of them never say what they want.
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

Deno.test("watched: OpenTelemetry gets the metrics, and the log with its levels", async () => {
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
    ...{ OTEL_DENO: "true", OTEL_EXPORTER_OTLP_PROTOCOL: "http/json", OTEL_METRIC_EXPORT_INTERVAL: "500" },
    ...{ OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${collector.addr.port}`, OTEL_BLRP_SCHEDULE_DELAY: "500" },
  };
  machines.start("n1", { env });
  await machines.put("a", "b", "n1");
  using stranger = await Deno.connect({ hostname: "127.0.0.1", port: Number(machines.peers.n1?.split(":")[1]) });
  await stranger.write(new TextEncoder().encode("GET / HTTP/1.1\r\n\r\n"));
  await until("metrics and log lines", () => {
    const isWarned = lines.some((line) => /^WARN .* connectionRefused: /.test(line));
    const isInformed = lines.some((line) => /^INFO .* leaderChanged: /.test(line));
    return isWarned && isInformed && metrics.has("balsa_ready") && metrics.has("balsa_command_duration_seconds");
  }, { timeoutMs: 20_000 }).catch((error) => {
    throw new Error(`${error.message}; found ${[...metrics].join()} and ${lines.join("")}`);
  });
});
