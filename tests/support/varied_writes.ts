/**
 * Random writes that mix index entries, scripts, bytes, long values, appends and rollbacks.
 *
 * @module
 */
import type { Operation } from "../../kv/operations/mod.ts";
import type { SeededRandom } from "../../raft/testing/seeded_random.ts";

/** Some transactions are rolled back if the key "text" holds no number. */
export function drawVariedWrite(random: SeededRandom): Operation {
  const stems = ["", "k", "a@i/1/", "a@i/2/", "пользователи@i/1/", `${"long/".repeat(100)}b@i/1/`, "a@i/"];
  const key = () => `${random.pick(stems)}s${random.pick(["", "é"])}#${random.pick(["", "1", "11", "я1"])}`;
  const strings = ["", "1", "1", "11", "я", "я1", "#1", "😀".repeat(60), "x".repeat(300), `€${"x".repeat(5_000)}`];
  const value = () => random.integer(6) === 0 ? new Uint8Array(random.pick([1, 5_000])).fill(49) : random.pick(strings);
  const write = () =>
    random.pick(
      [
        { kind: "put", key: key(), value: value() },
        { kind: "append", key: key(), value: value() },
        { kind: "delete", key: key() },
      ] as const,
    );
  const fails = { kind: "increment", key: "text", by: 1 } as const;
  return random.pick<Operation>([
    write(),
    write(),
    { kind: "rename", key: key(), to: key() },
    { kind: "increment", key: key(), by: 10 },
    { kind: "deletePrefix", prefix: `${random.pick(stems)}sé`, limit: 100 },
    { kind: "transaction", comparisons: [], then: [write(), write()], else: [] },
    { kind: "transaction", comparisons: [], then: [write(), write(), write(), fails], else: [] },
  ]);
}
