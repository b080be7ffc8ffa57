/**
 * `watch`: prints changes of keys as they happen.
 *
 * If the output is not a terminal, each change is printed as one line: `put TAB key TAB value`, `delete TAB key`, or
 * JSON. With `--snapshot`, the current values of all watched keys are printed too: a `snapshot TAB index` line is
 * followed by an `is TAB key TAB value` line for each key. With `--reports-expiry`, an expired key is printed as
 * `delete TAB key TAB expired`.
 *
 * @module
 */
import type { RangeEntry, WatchEvent, WatchOptions } from "../../mod.ts";
import type { WatchTarget } from "../../kv/internal.ts";
import { UsageError } from "../common/failure.ts";
import type { Flags } from "../common/command.ts";
import { counted, palette, renderField, renderForTerminal, renderPair, renderValue } from "../common/render.ts";
import { requireRunningNode, type ShellCommand, type ShellContext } from "../common/session.ts";

/** The `watch` command. */
export const watchCommand: ShellCommand = {
  name: "watch",
  arguments: "[key]",
  usage: "[<key>] [--prefix P]",
  description: "Print changes to one key, to a prefix or to all keys, until Ctrl-C",
  options: [
    ["--prefix <prefix>", "Watch the keys with this prefix"],
    ["--from <index:integer>", "Start at this log index; by default, start with the next change"],
    ["--snapshot", "Print the current keys first, and again if the servers have discarded the next change"],
    ["--reports-expiry", "Mark the deletion of a key whose TTL or lease has run out as expired"],
    ["--limit <count:integer>", "Stop after this many changes"],
    ["--json", "Print JSON Lines"],
  ],
  run,
};

/**
 * `watch`, `watch KEY` or `watch --prefix PREFIX`. Runs until `--limit` is reached or the user presses Ctrl-C. Ctrl-C
 * does not count as an error.
 */
async function run(context: ShellContext, flags: Flags, words: readonly string[]): Promise<void> {
  // Nobody else could write meanwhile.
  requireRunningNode(context, "watch");
  const limit = flags.integer("limit", 1) ?? Infinity;
  const watch = context.clerk.watch(targetOf(flags, words), optionsOf(context, flags));
  const render = flags.isSet("json") ? jsonOf : context.output.isTerminal ? textForTerminal(context) : textOf;
  context.callsInFlight += 1;
  try {
    let count = 0;
    for await (const event of watch) {
      context.waiting.clear();
      for (const line of render(event)) context.output.result(line);
      if (++count >= limit || context.output.isClosed) break;
    }
  } catch (error) {
    if (!context.signal.aborted) throw error;
  } finally {
    context.callsInFlight -= 1;
    context.waiting.clear();
  }
}

function targetOf(flags: Flags, [key]: readonly string[]): WatchTarget {
  const prefix = flags.text("prefix");
  if (key === undefined) return { prefix: prefix ?? "" };
  if (prefix === null) return { key };
  throw new UsageError("Cannot watch: give a key or --prefix, not both");
}

function optionsOf(context: ShellContext, flags: Flags): WatchOptions {
  const fromIndex = flags.integer("from", 1);
  const wantsSnapshot = flags.isSet("snapshot");
  return {
    signal: context.signal,
    reportsExpiry: flags.isSet("reportsExpiry"),
    ...(fromIndex === null ? {} : { fromIndex }),
    ...(wantsSnapshot ? { snapshot: fromIndex === null ? "first" : "ifCompacted" } : {}),
  };
}

function jsonOf(event: WatchEvent): string[] {
  switch (event.kind) {
    case "put": {
      const { kind, index, key, version, value } = event;
      return [JSON.stringify({ kind, index, key, version, ...valueMember(value) })];
    }
    case "delete":
      return [JSON.stringify({ kind: event.kind, index: event.index, key: event.key, isExpired: event.isExpired })];
    case "snapshot": {
      const entries = event.entries.map(({ key, version, value }) => ({ key, version, ...valueMember(value) }));
      return [JSON.stringify({ kind: event.kind, index: event.index, entries })];
    }
  }
}

function valueMember(value: string | Uint8Array): { readonly value: string } | { readonly bytes: string } {
  return typeof value === "string" ? { value } : { bytes: value.toHex() };
}

function textOf(event: WatchEvent): string[] {
  switch (event.kind) {
    case "put":
      return [`put\t${renderPair(event.key, event.value)}`];
    case "delete":
      return [`delete\t${renderField(event.key, /[\n\t]/)}${event.isExpired ? "\texpired" : ""}`];
    case "snapshot":
      return [
        `snapshot\t${event.index}`,
        ...event.entries.map(({ key, value }) => `is\t${renderPair(key, value)}`),
      ];
  }
}

function textForTerminal(context: ShellContext): (event: WatchEvent) => string[] {
  const colors = palette(context.output.colors);
  const line = (text: string): string => renderForTerminal(text).replaceAll("\n", "\\n");
  const entry = ({ key, value, version }: RangeEntry): string =>
    `${colors.strong(line(key))} = ${line(renderValue(value))} ${colors.faint(`(version ${version})`)}`;
  return (event) => {
    switch (event.kind) {
      case "put":
        return [`${colors.faint(`${event.index}`)} ${entry(event)}`];
      case "delete": {
        const cause = colors.bad(event.isExpired ? "expired" : "deleted");
        return [`${colors.faint(`${event.index}`)} ${colors.strong(line(event.key))} ${cause}`];
      }
      case "snapshot": {
        const count = counted(event.entries.length, "key");
        return [colors.faint(`${event.index} ${count}:`), ...event.entries.map((one) => `  ${entry(one)}`)];
      }
    }
  };
}
