/**
 * Browser stand-ins for the parts of Node's modules that Balsa uses. A page has no files, sockets or processes, so
 * the functions that need them throw when they are called.
 *
 * @module
 */

// node:buffer

export { Buffer, isAscii, isUtf8 } from "./browser_buffer.ts";

// node:os

/** A page cannot query the machine's memory. */
export function totalmem(): number {
  return Infinity;
}

// node:process

/** Stands in for `process`. */
const page: {
  readonly pid: number;
  readonly platform: string;
  readonly versions: Readonly<Record<string, string>>;
  cpuUsage(): { readonly user: number; readonly system: number };
  memoryUsage(): { readonly rss: number };
  getBuiltinModule(): never;
} = {
  pid: 1,
  platform: "browser",
  versions: {},
  // A page cannot measure CPU or memory usage, but every node reads both for its metrics.
  cpuUsage: () => ({ user: 0, system: 0 }),
  memoryUsage: () => ({ rss: 0 }),
  getBuiltinModule: refuse,
};
export default page;

// node:perf_hooks, node:timers

export const { performance, setTimeout, clearTimeout } = globalThis;

const { port1, port2 } = new MessageChannel();
const waiting: (() => void)[] = [];
let head = 0;

port1.onmessage = () => {
  const callback = waiting[head++];
  if (head === waiting.length) {
    waiting.length = 0;
    head = 0;
  }
  callback?.();
};

/**
 * Runs each callback in a separate task, in call order. For each callback, this function posts one message to a message
 * channel. The browser drains microtasks after each message, as Node does after each immediate. Timers would also work,
 * but browsers clamp their delay to at least 4 ms.
 */
export function setImmediate(callback: () => void): void {
  waiting.push(callback);
  port2.postMessage(null);
}

/** Only TLS uses these, which a page never runs. */
export const { setInterval, clearInterval } = globalThis;

// node:util

/**
 * Returns a function that checks a value's type. The check calls the built-in `method` on the value, and fails if the
 * method throws. For example, `Map.prototype.keys` throws for anything but a Map. Unlike `instanceof`, the check does
 * not depend on the value's prototype.
 */
function acceptedBy(method: () => unknown): (value: unknown) => boolean {
  return (value) => {
    try {
      method.call(value);
      return true;
    } catch {
      return false;
    }
  };
}

/** The type checks that Balsa uses. */
export const types: Readonly<Record<"isMap" | "isSet" | "isDate", (value: unknown) => boolean>> = {
  isMap: acceptedBy(Map.prototype.keys),
  isSet: acceptedBy(Set.prototype.keys),
  isDate: acceptedBy(Date.prototype.getTime),
};

/** A placeholder. Balsa calls it only from custom inspection hooks, which a browser's console never runs. */
export function inspect(value: unknown): string {
  return String(value);
}

// node:v8

/** A page cannot query its heap limit, so this returns a conservative estimate for a browser tab. */
export function getHeapStatistics(): { readonly heap_size_limit: number } {
  return { heap_size_limit: 1024 ** 3 };
}

// node:zlib

const table = Uint32Array.from({ length: 256 }, (_, byte) => {
  let remainder = byte;
  for (let bit = 0; bit < 8; bit++) remainder = remainder & 1 ? 0xedb88320 ^ (remainder >>> 1) : remainder >>> 1;
  return remainder;
});

/** Returns the CRC-32 of `bytes`, continuing from the checksum `previous`. */
export function crc32(bytes: Uint8Array, previous = 0): number {
  let crc = ~previous;
  for (const byte of bytes) crc = (table[(crc ^ byte) & 255] ?? 0) ^ (crc >>> 8);
  return ~crc >>> 0;
}

// node:async_hooks, node:dns/promises, node:fs, node:fs/promises, node:net, node:path, node:stream

function refuse(): never {
  throw new Error("a web page has no files and no sockets: pass a `platform`, for example a MemoryPlatform");
}

/** A placeholder class, usable only with `extends` and `instanceof`. */
class None {
  constructor() {
    refuse();
  }
}

export { refuse as connect, refuse as createServer, refuse as existsSync };
export { refuse as constants, refuse as lookup, refuse as mkdir, refuse as readdir };
export { refuse as open, refuse as readFileSync, refuse as rename, refuse as rm, refuse as stat, refuse as statSync };
export { refuse as closeSync, refuse as openSync, refuse as readdirSync, refuse as resolve };
export { refuse as gunzipSync, refuse as isDeepStrictEqual, refuse as pathToFileURL };
export { None as AsyncLocalStorage, None as AsyncResource, None as Duplex };
