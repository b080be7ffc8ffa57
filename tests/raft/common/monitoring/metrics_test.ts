/** Metrics, and the Prometheus text format. */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import {
  bucketBounds,
  Histogram,
  NodeMetrics,
  nodeMetrics,
  prometheusText,
  RecentDurations,
} from "../../../../raft/common/monitoring/metrics.ts";
import { setStateGauges } from "../../../../raft/common/monitoring/state_metrics.ts";

Deno.test("metrics: names follow the Prometheus conventions and are unique", () => {
  const names = Object.values(nodeMetrics).map(([, name]) => name);
  assertEquals(new Set(names).size, names.length);
  for (const [kind, name, help] of Object.values(nodeMetrics)) {
    assertMatch(name, /^(?:balsa|process)_[a-z_]+$/);
    assertEquals([name, name.endsWith("_total")], [name, kind === "counter"]);
    if (kind === "histogram") assertMatch(name, /_seconds$/);
    assertMatch(help, /^[^\n]+\.$/);
  }
});

Deno.test("histogram: a duration is counted in the first bucket whose upper bound is at least that duration", () => {
  const histogram = new Histogram();
  for (const ms of [0, 0.1, 0.100001, 250, 10_000, 10_001]) histogram.record(ms);
  const filled = histogram.counts.flatMap((count, bucket) => count === 0 ? [] : [[bucketBounds[bucket], count]]);
  assertEquals(filled, [[0.0001, 2], [0.00025, 1], [0.25, 1], [10, 1], [undefined, 1]]);
  assertEquals(Math.round(histogram.sum * 1000), 20_251);
});

Deno.test("metrics: a gauge reports only the current values of its source", () => {
  const metrics = new NodeMetrics();
  let followers = ["n2", "n3"];
  metrics.onRead(({ memberLag }) => {
    for (const member of followers) memberLag.set(5, { member });
  });
  metrics.instruments.leaderChanges.add();
  assertStringIncludes(
    prometheusText(metrics.read()),
    'entries{member="n2"} 5\nbalsa_member_lag_entries{member="n3"} 5\n',
  );
  followers = [];
  const text = prometheusText(metrics.read());
  assertEquals(text.includes("balsa_member_lag_entries"), false);
  assertStringIncludes(
    text,
    "# HELP balsa_leader_changes_total Number of times the node has learned of a new leader.\n" +
      "# TYPE balsa_leader_changes_total counter\nbalsa_leader_changes_total 1\n",
  );
});

Deno.test("prometheus: buckets are cumulative, and label values are escaped", () => {
  const metrics = new NodeMetrics();
  metrics.onRead(({ info }) => info.set(1, { node: 'a"b\\c\nd' }));
  for (const ms of [0.05, 3, 20_000]) metrics.instruments.logWrites.record(ms);
  const text = prometheusText(metrics.read());
  assertStringIncludes(text, 'balsa_node_info{node="a\\"b\\\\c\\nd"} 1\n');
  const buckets = [...text.matchAll(/^balsa_log_write_duration_seconds_bucket\{le="([^"]+)"\} (\d+)$/gm)];
  assertEquals(buckets.length, bucketBounds.length + 1);
  assertEquals(
    buckets.filter(([, le]) => ["0.0001", "0.0025", "0.005", "10", "+Inf"].includes(le ?? ""))
      .map(([, , count]) => Number(count)),
    [1, 1, 2, 2, 3],
  );
  assertMatch(text, /^balsa_log_write_duration_seconds_count 3$/m);
  assertMatch(text, /^balsa_log_write_duration_seconds_sum 20\.00305$/m);
});

Deno.test("recent durations: percentiles are accurate to 10 % and cover the last minute, and the maximum includes an operation in flight", () => {
  const latency = new RecentDurations();
  assertEquals(latency.statistics(0), { count: 0, p50Ms: 0, p99Ms: 0, maxMs: 0 });
  for (let at = 1; at <= 1000; at++) latency.record(100_000 + at, at / 100);
  latency.record(101_100, 250);
  const { count, p50Ms, p99Ms, maxMs } = latency.statistics(110_000);
  assertEquals([count, maxMs], [1001, 250]);
  assert(Math.abs(p50Ms / 5 - 1) < 0.1 && Math.abs(p99Ms / 9.9 - 1) < 0.1, `${p50Ms}, ${p99Ms}`);
  assertEquals(latency.statistics(110_000, 3000).maxMs, 3000);
  latency.record(150_000, 1);
  assertEquals(latency.statistics(170_000).count, 1);
  assertEquals(latency.statistics(300_000).count, 0);
});

Deno.test("metrics: overdue jobs of a program do not count as overdue expiry", () => {
  const exported = (statistics: object) => {
    const metrics = new NodeMetrics();
    metrics.onRead((instruments) => setStateGauges(instruments, statistics));
    return prometheusText(metrics.read()).match(/^balsa_expiry_overdue_seconds.*/gm);
  };
  assertEquals(exported({ overdueItems: 1, overdueMs: 7000 }), ["balsa_expiry_overdue_seconds 7"]);
  assertEquals(exported({ overdueMs: 7000 }), null);
});

Deno.test("metrics: each statistic of the state is reported by its own gauge", () => {
  const metrics = new NodeMetrics();
  const statistics = { keys: 1, openKvKeys: 2, storeBytes: 3, quotaBytes: 4, fitBytes: 5, sessions: 6 };
  metrics.onRead((instruments) => setStateGauges(instruments, { ...statistics, idempotencyBytes: 7 }));
  assertEquals(prometheusText(metrics.read()).match(/^balsa_(?:store|idempotency|openkv|sessions).*/gm), [
    "balsa_store_keys 1",
    "balsa_openkv_keys 2",
    "balsa_store_size_bytes 3",
    "balsa_idempotency_size_bytes 7",
    "balsa_store_quota_bytes 4",
    "balsa_store_memory_bytes 5",
    "balsa_sessions 6",
  ]);
});
