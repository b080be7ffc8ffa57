/**
 * A minimal DNS server for A records, which a test can slow down or silence.
 *
 * @module
 */
import { createSocket } from "node:dgram";

const headerBytes = 12;
const typeA = 1;

/** Answers queries on UDP port 53 until the process exits. */
export class NameServer {
  /** The IPv4 addresses of each name. */
  readonly records = new Map<string, readonly string[]>();
  /** The delay of each answer, in milliseconds. With Infinity, the server is silent. */
  delayMs = 0;
  /** The number of queries for A records, by `CLIENT_IP NAME`. */
  readonly queries = new Map<string, number>();

  /** Starts a server on `ip`. */
  static async start(ip: string): Promise<NameServer> {
    const server = new NameServer();
    const socket = createSocket("udp4");
    socket.on("message", (query, { address, port }) => {
      const reply = server.#replyTo(query, address);
      if (server.delayMs !== Infinity) setTimeout(() => socket.send(reply, port, address, () => {}), server.delayMs);
    });
    await new Promise<void>((resolve) => socket.bind(53, ip, resolve));
    return server;
  }

  /** See RFC 1035, section 4.1. */
  #replyTo(query: Uint8Array, client: string): Uint8Array {
    const labels: string[] = [];
    let at = headerBytes;
    for (let length = query[at++]; length; length = query[at++]) {
      labels.push(String.fromCharCode(...query.subarray(at, at += length)));
    }
    const name = labels.join(".");
    const isA = query[at + 1] === typeA;
    if (isA) this.queries.set(`${client} ${name}`, (this.queries.get(`${client} ${name}`) ?? 0) + 1);
    const ips = isA ? this.records.get(name) ?? [] : [];
    const header = [
      ...query.subarray(0, 2),
      0x81,
      this.records.has(name) ? 0x80 : 0x83,
      0,
      1,
      0,
      ips.length,
      0,
      0,
      0,
      0,
    ];
    // A pointer to the question's name, type A, class IN, no time to live, and four bytes of data.
    const record = [0xc0, headerBytes, 0, typeA, 0, 1, 0, 0, 0, 0, 0, 4];
    const answers = ips.flatMap((ip) => [...record, ...ip.split(".").map(Number)]);
    return new Uint8Array([...header, ...query.subarray(headerBytes, at + 4), ...answers]);
  }
}
