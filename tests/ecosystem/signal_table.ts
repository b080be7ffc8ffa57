/**
 * The hosts, signals, listeners and requests of `signals_long_test.ts`. On Deno, every program exports its app.
 *
 * @module
 */

/** What the program does about `signal`. `stop()` drains its server. */
export const listeners = {
  "none": "",
  "none; an interval": "setInterval(() => {}, 1000);",
  "drains and closes": "process.on(signal, () => stop().then(() => node.close()));",
  "drains and closes, once": `for (const name of ["SIGINT", "SIGTERM"]) {
    process.once(name, () => stop().then(() => node.close()));
  }`,
  "drains and closes, added late":
    "addLateListener = () => process.once(signal, () => stop().then(() => node.close()));",
  "only drains": "process.on(signal, stop);",
  "only drains, once": "process.once(signal, stop);",
  "only drains, once; an interval": "process.once(signal, stop); setInterval(() => {}, 1000);",
  "only logs": `process.on("SIGINT", console.log).on("SIGTERM", console.log);`,
  "only logs, once": "process.once(signal, console.log);",
  "exits at the second signal": "let count = 0; process.on(signal, () => ++count === 1 ? stop() : process.exit(7));",
  "sends the signal again": "process.once(signal, () => process.kill(process.pid, signal));",
};

/** The request that is in flight at the signal. */
export const requests = {
  "idle": "null",
  "writes after 4 s": "answer(write(4_000))",
  "writes after 13 s": "answer(write(13_000))",
  "takes 13 s": "answer(sleep(13_000))",
  "streams, and writes after 4 s": "stream(write(4_000))",
  "streams for 13 s": "stream(sleep(13_000))",
  "streams for ever": "stream(sleep(1e9))",
  "streams follow()": "stream(follow())",
  "long poll": "answer(follow())",
};

export type Cell = readonly [
  host: "deno serve" | "Deno.serve" | "node:http",
  /** After an edit, `--watch` imitates SIGTERM. */
  signal: "SIGTERM" | "SIGINT" | "an edit",
  listener: keyof typeof listeners,
  request: keyof typeof requests,
  more?: {
    /** Deno's permissions. */
    readonly flags?: string;
    /** The option `shutdownTimeoutMs`. */
    readonly timeoutMs?: number;
    /** How the outcome differs from that without a node: on Deno, under `deno serve` of 2.7, and on Node and Bun. */
    readonly differs?: string;
    readonly differsOnOldServe?: string;
    readonly differsOnNode?: string;
  },
];

const endsAtTimeout = { differs: "idle, exit 143 instead of idle, runs on" };
const endsFollow = {
  differs: "answered, exit 0 instead of cut, runs on",
  differsOnOldServe: "answered, exit 143 instead of cut, exit 143",
};
const isCutOff = { differs: "cut, exit 143 instead of answered, exit 0" };
const closesLate = { differs: "answered, exit 0, node closed after 9 s instead of answered, exit 0" };

export const cells: readonly Cell[] = [
  // Programs rely on SIGTERM ending them. A long stream or an uncounted request looks like one that never ends.
  ["deno serve", "SIGTERM", "none; an interval", "idle", endsAtTimeout],
  ["Deno.serve", "SIGTERM", "only logs", "idle", endsAtTimeout],
  ["Deno.serve", "SIGTERM", "only logs, once", "idle", endsAtTimeout],
  ["Deno.serve", "SIGTERM", "only drains, once; an interval", "idle", {
    differs: "idle, exit 143, node closed after 9 s instead of idle, runs on",
  }],
  ["Deno.serve", "SIGTERM", "exits at the second signal", "streams for ever", {
    flags: "-A",
    differs: "cut, exit 7, node closed after 9 s instead of cut, runs on",
  }],
  ["deno serve", "SIGTERM", "none", "streams follow()", endsFollow],
  ["deno serve", "SIGTERM", "none", "long poll", endsFollow],
  ["deno serve", "SIGTERM", "none", "streams for 13 s", isCutOff],
  ["deno serve", "SIGTERM", "none", "takes 13 s", { timeoutMs: 5_000, ...isCutOff }],
  ["Deno.serve", "SIGTERM", "only drains, once", "takes 13 s", {
    differs: "cut, exit 143, node closed after 9 s instead of answered, exit 0",
  }],

  // Balsa cannot count the requests of a program's own server.
  ["Deno.serve", "SIGTERM", "only drains, once", "takes 13 s", { timeoutMs: Infinity, ...closesLate }],
  ["Deno.serve", "SIGTERM", "only drains", "takes 13 s", closesLate],
  ["Deno.serve", "SIGINT", "only drains", "idle", { differs: "idle, runs on instead of idle, exit 0" }],
  ["node:http", "SIGTERM", "only drains", "writes after 4 s", {
    ...closesLate,
    differsOnNode: "answered, runs on instead of answered, exit 0",
  }],
  ["node:http", "SIGTERM", "drains and closes", "writes after 13 s", {
    differs: "failed, exit 0, node closed after 9 s instead of answered, exit 0",
  }],

  // No difference.
  ["Deno.serve", "SIGINT", "only logs", "writes after 13 s"],
  ["node:http", "SIGINT", "drains and closes, once", "writes after 13 s"],
  ["deno serve", "SIGTERM", "none", "streams for 13 s", { timeoutMs: Infinity }],
  ["deno serve", "SIGINT", "none", "streams for 13 s"],
  ["Deno.serve", "an edit", "none", "idle"],
  ["Deno.serve", "an edit", "drains and closes", "idle"],
  ["deno serve", "an edit", "none", "idle"],
  ["node:http", "an edit", "none", "idle"],
  ...(["SIGTERM", "SIGINT"] as const).flatMap((signal): Cell[] => [
    ["deno serve", signal, "none", "writes after 13 s"],
    ["deno serve", signal, "none", "streams, and writes after 4 s"],
    ["deno serve", signal, "none", "idle", { flags: "-RWN" }],
    ["Deno.serve", signal, "sends the signal again", "takes 13 s", { flags: "-A" }],
    ["Deno.serve", signal, "none", "writes after 4 s", { flags: "-A" }],
    ["Deno.serve", signal, "drains and closes", "writes after 4 s"],
    ["Deno.serve", signal, "drains and closes, added late", "writes after 4 s"],
    ["node:http", signal, "none", "writes after 4 s"],
    ["node:http", signal, "drains and closes, once", "writes after 4 s"],
    ["node:http", signal, "sends the signal again", "idle", { flags: "-A" }],
  ]),
];
