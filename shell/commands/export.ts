/**
 * The `export` command. It writes keys and values as JSON Lines. Each line is `{"key":…,"value":…}`, or
 * `{"key":…,"bytes":"<hexadecimal>"}` for a binary value. A key that expires also has `"expiresAtMs"`, in milliseconds
 * since the Unix epoch.
 *
 * @module
 */
import { addAbortListener } from "node:events";
import { encodeHex } from "jsr:@std/encoding@^1.0.0/hex";
import type { ShardClerk, SnapshotEntry } from "../../mod.ts";
import { Clerk, exportShards, type OpenKvEntry, storeCoreOf } from "../../kv/internal.ts";
import { portable } from "./import/collections.ts";
import type { ImportedKey } from "./import/entries.ts";
import { clearProgress, showProgress } from "../common/progress.ts";
import { noteWildcard } from "./wildcard.ts";
import type { Flags } from "../common/command.ts";
import { printLines } from "../common/output.ts";
import { counted } from "../common/render.ts";
import { call, type CallOptions, type ShellCommand, type ShellContext } from "../common/session.ts";

/** The `export` command. */
export const exportCommand: ShellCommand = {
  name: "export",
  usage: "[--prefix P]",
  description: "Print all keys and values as JSON Lines",
  options: [["--prefix <prefix>", "Only keys with this prefix"]],
  run: exportKeys,
};

/** Formats an entry as a line of `export` output. Its TTL counts from the wall-clock time `readAtMs`. */
export function keyLine({ key, value, ttlMs }: ImportedKey, readAtMs: number): string {
  const expiresAtMs = ttlMs === undefined ? undefined : Math.floor(readAtMs + ttlMs);
  if (typeof value === "string") return JSON.stringify({ key, value, expiresAtMs });
  return JSON.stringify({ key, bytes: encodeHex(value), expiresAtMs });
}

/**
 * Formats a `Deno.openKv` entry as a line of `export` output. The key and the value stay in Deno's encoding, because
 * they can contain JavaScript types that JSON cannot represent.
 */
export function openKvLine({ key, data, encoding, expiresAtMs }: OpenKvEntry): string {
  return JSON.stringify({ openKv: key, [encoding]: encodeHex(data), ...(expiresAtMs === 0 ? {} : { expiresAtMs }) });
}

/** Prints a point-in-time snapshot of all keys. In a sharded store, each shard has its own point in time. */
async function exportKeys(context: ShellContext, flags: Flags): Promise<void> {
  const prefix = flags.text("prefix") ?? "";
  const { output, clerk } = context;
  // Show a progress bar on standard error only if the keys go to a file or a pipe. If the keys went to the terminal
  // too, they would be mixed up with the bar.
  const isShown = output.isStderrTerminal && !output.isTerminal;
  const total = isShown ? await call(context, "export", prefix, (options) => clerk.count({ prefix, ...options })) : 0;
  let read = 0;
  let exported = 0;
  let openKvKeys = 0;
  const openKvLines: string[] = [];
  const print: Print = (entries, readAtMs) => {
    const lines = entries.map(portable).filter((entry) => entry !== null).map((entry) => keyLine(entry, readAtMs));
    printLines(output, [...openKvLines.splice(0), ...lines]);
    read += entries.length;
    exported += lines.length;
    if (isShown) showProgress(output, total === 0 ? 1 : read / total, `${read} of ${total} keys exported`);
  };
  if (clerk instanceof Clerk) {
    await printSnapshot(context, clerk, prefix, print, (entry) => {
      openKvLines.push(openKvLine(entry));
      openKvKeys++;
    });
  } else await printShards(context, clerk, prefix, print);
  if (isShown) clearProgress(output);
  const others = openKvKeys === 0 ? "" : `, and ${counted(openKvKeys, "Deno.openKv key")}`;
  if (output.isStderrTerminal) output.note(`${counted(exported, "key")} exported${others}`);
  if (exported === 0) noteWildcard(output, "export --prefix", prefix);
}

type Print = (entries: readonly SnapshotEntry[], readAtMs: number) => void;

async function printSnapshot(
  context: ShellContext,
  clerk: Clerk,
  prefix: string,
  print: Print,
  onOpenKvEntry: (entry: OpenKvEntry) => void,
): Promise<void> {
  // Deno.openKv keys are binary, so --prefix cannot select them.
  const options = { prefix, ttls: true, signal: context.signal, ...(prefix === "" && { onOpenKvEntry }) };
  const batches = storeCoreOf(clerk).separateCalls.snapshot(clerk, options, context.signal);
  let readAtMs: number | undefined;
  while (!context.output.isClosed) {
    const { done, value } = await call(context, "export", prefix, () => batches.next());
    // All TTLs count from the moment of the snapshot, however slowly the output is read.
    readAtMs ??= clerk.clock.wallMs();
    print(done ? [] : value, readAtMs);
    if (done) return;
  }
}

async function printShards(context: ShellContext, clerk: ShardClerk, prefix: string, print: Print): Promise<void> {
  const stop = new AbortController();
  await using batches = exportShards(clerk, prefix, stop.signal);
  const next = async ({ signal = context.signal }: CallOptions): ReturnType<typeof batches.next> => {
    using _listener = addAbortListener(signal, () => stop.abort(signal.reason));
    return await batches.next();
  };
  while (!context.output.isClosed) {
    const { done, value } = await call(context, "export", prefix, next);
    if (done) return;
    print(value.entries, value.readAtMs);
  }
}
