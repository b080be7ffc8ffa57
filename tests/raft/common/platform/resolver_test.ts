/** Tests that concurrent dials share a DNS lookup, that few lookups run at once, and that answers are cached. */
import { assertEquals } from "@std/assert";
import { settle } from "../../../support/manual_clock.ts";
import { ScriptedDns, track } from "./scripted_dns.ts";

/** Starts resolving a name, and gives up. */
async function abandon({ resolver }: ScriptedDns, hostname: string): Promise<void> {
  const dial = new AbortController();
  const attempt = track(resolver.resolve(hostname, dial.signal));
  dial.abort(new Error("timed out"));
  await settle();
  assertEquals(attempt.result, "timed out");
}

Deno.test("resolver: when dials time out during a DNS outage, at most one lookup per name keeps running, and only a few in total", async () => {
  const dns = new ScriptedDns();
  for (let round = 0; round < 10; round++) for (const name of ["a", "b", "c", "d"]) await abandon(dns, name);
  assertEquals(dns.asked, ["a", "b"]);
  await dns.fail("a", "EAI_AGAIN");
  assertEquals(dns.asked, ["a", "b", "c"]);
});

Deno.test("resolver: concurrent dials share a lookup, and each later dial sees the current address", async () => {
  const dns = new ScriptedDns();
  const both = track(Promise.all([dns.resolver.resolve("a"), dns.resolver.resolve("a")]));
  await dns.answer("a", "10.0.0.1", "10.0.0.1", "10.0.0.2");
  const first = { ips: ["10.0.0.1", "10.0.0.2"], problem: "" };
  assertEquals([both.result, dns.asked], [[first, first], ["a"]]);
  const moved = track(dns.resolver.resolve("a"));
  await dns.answer("a", "10.0.0.3");
  assertEquals([moved.result, dns.clock.pendingTimers], [{ ips: ["10.0.0.3"], problem: "" }, 0]);
});

Deno.test("resolver: a late answer is cached, and dials wait only for the first 200 ms of a slow lookup", async () => {
  const dns = new ScriptedDns();
  await abandon(dns, "a");
  await dns.answer("a", "10.0.0.1");
  const stale = { ips: ["10.0.0.1"], problem: "the DNS lookup of a has not answered yet" };
  const second = track(dns.resolver.resolve("a"));
  await dns.clock.advance(199);
  assertEquals(second.result, undefined);
  await dns.clock.advance(1);
  const third = track(dns.resolver.resolve("a"));
  await dns.clock.advance(0);
  assertEquals([second.result, third.result, dns.asked], [stale, stale, ["a", "a"]]);
});

for (
  const [code, reason] of [
    ["EAI_AGAIN", "the name server does not answer or has failed"],
    ["ENOTFOUND", "no such name; check its spelling and its DNS record"],
  ] as const
) {
  Deno.test(`resolver: ${code} is reported, is not cached, and does not erase the last good answer`, async () => {
    const dns = new ScriptedDns();
    const problem = `the DNS lookup of a failed: ${reason}`;
    const unknown = track(dns.resolver.resolve("a"));
    await dns.fail("a", code);
    track(dns.resolver.resolve("a"));
    await dns.answer("a", "10.0.0.1");
    const known = track(dns.resolver.resolve("a"));
    await dns.fail("a", code);
    assertEquals([unknown.result, known.result], [problem, { ips: ["10.0.0.1"], problem }]);
  });
}

Deno.test("resolver: a name without a cached answer is looked up before a cached name is refreshed", async () => {
  const dns = new ScriptedDns();
  await abandon(dns, "known");
  await dns.answer("known", "10.0.0.1");
  for (const name of ["a", "b", "known", "new"]) await abandon(dns, name);
  await dns.answer("a", "10.0.0.2");
  assertEquals(dns.asked, ["known", "a", "b", "new"]);
});

Deno.test("resolver: a queued lookup that nobody wants any more is dropped, and can be requested again", async () => {
  const dns = new ScriptedDns();
  for (const name of ["a", "b", "c"]) await abandon(dns, name);
  await dns.clock.advance(20_000);
  await dns.fail("a", "EAI_AGAIN");
  assertEquals(dns.asked, ["a", "b"]);
  await abandon(dns, "c");
  assertEquals(dns.asked, ["a", "b", "c"]);
});
