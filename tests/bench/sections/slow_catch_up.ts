/**
 * Measures the catch-up of a follower with an empty disk over a slow link, while clients write at half of its speed.
 *
 * @module
 */
import { Clerk, KvServer } from "../../../kv/mod.ts";
import { realClock, sleep } from "../../../raft/common/ports/clock.ts";
import { freePorts } from "../../support/free_ports.ts";
import { fail, runCount } from "../load.ts";
import type { Findings } from "../report.ts";
import type { Sizes } from "../sizes.ts";
import { SlowLink } from "../slow_link.ts";

const valueBytes = 16 * 1024;

/** The state has `missedMebibytes`, and takes four times `seconds` on the link. */
export async function slowCatchUp({ missedMebibytes, seconds }: Sizes): Promise<Findings> {
  const keys = Math.ceil(missedMebibytes * 2 ** 20 / valueBytes);
  const stateBytes = keys * valueBytes;
  const bytesPerSecond = stateBytes / (4 * seconds);
  const ports = freePorts(3);
  const [n1 = "", n2 = "", n3 = ""] = ports.map((port) => `127.0.0.1:${port}`);
  using link = new SlowLink(() => ports[2] ?? 0, { delayMs: 0.5, bytesPerSecond });
  const directory = await Deno.makeTempDir();
  const events: string[] = [];
  const start = (id: string, listen: string, dataDir = id): Promise<KvServer> =>
    KvServer.start({
      id,
      listen,
      peers: { n1, n2, n3: link.address },
      dataDir: `${directory}/${dataDir}`,
      // As for 160 MiB of state with the default: several snapshots are taken during one transfer.
      maxRaftState: Math.ceil(stateBytes / 5),
      onEvent: ({ event }) => events.push(event),
    });
  await using first = await start("n1", n1);
  await using _second = await start("n2", n2);
  await using clerk = new Clerk([n1, n2], { timeoutMs: 60_000 });
  const value = "v".repeat(valueBytes);
  let serial = 0;
  const put = (): Promise<unknown> => clerk.put(`key${serial++ % keys}`, value);
  {
    await using _third = await start("n3", n3);
    await put();
  }
  await runCount(16, keys, (done) => void put().then(done, fail));

  const [sinceMs, sentBefore, putsBefore] = [performance.now(), link.forwardedBytes, serial];
  const elapsedSeconds = (): number => (performance.now() - sinceMs) / 1000;
  await using follower = await start("n3", n3, "empty");
  // The follower has caught up when it lacks less than a quarter of a second of writes.
  const putsPerSecond = bytesPerSecond / 2 / valueBytes;
  const hasCaughtUp = (): boolean => first.status().lastApplied - follower.status().lastApplied < putsPerSecond / 4;
  const puts: Promise<unknown>[] = [];
  while (!hasCaughtUp() && elapsedSeconds() < 40 * seconds) {
    while (serial - putsBefore < putsPerSecond * elapsedSeconds()) puts.push(put());
    await sleep(realClock, 5);
  }
  const row = [
    stateBytes / 1e6,
    bytesPerSecond / 1e6,
    hasCaughtUp() ? elapsedSeconds() : "did not end",
    events.filter((event) => event === "catchUpStarted").length,
    (link.forwardedBytes - sentBefore) / stateBytes,
  ];
  await Promise.all(puts);
  return {
    tables: [{
      title: "Catch-up over a slow link, with writes at half of its speed",
      note: "three servers in one process; the writes during the catch-up make 2 the minimum of the last column",
      columns: ["state MB", "link MB/s", "seconds", "transfers", "bytes sent / state"],
      rows: [row],
    }],
    charts: [],
  };
}
