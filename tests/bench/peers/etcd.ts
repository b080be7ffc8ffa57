/**
 * A cluster of etcd processes and its client, for comparison.
 *
 * The client speaks gRPC. Each call is a `POST /etcdserverpb.KV/Put` on its own HTTP/2 stream, with one message as its
 * body:
 *
 * ```text
 * 0 (not compressed), length (4 bytes, big-endian), protobuf
 * ```
 *
 * etcd's JSON gateway would be simpler to use, but it makes etcd handle a second, internal request for each call.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { type ClientHttp2Session, connect } from "node:http2";
import { freePorts } from "../../support/free_ports.ts";
import { until } from "../../support/until.ts";
import { fail, value } from "../load.ts";
import type { Operation } from "../measure.ts";
import { PeerProcesses } from "./processes.ts";

const frameHeaderBytes = 5;

/** Three etcd nodes with their default settings. */
export class EtcdCluster implements AsyncDisposable {
  readonly #nodes: PeerProcesses;
  #leader: ClientHttp2Session | null = null;
  #leaderUrl = "";
  readonly #contenders: ClientHttp2Session[] = [];

  private constructor(nodes: PeerProcesses) {
    this.#nodes = nodes;
  }

  /** Starts the nodes and connects to their leader. */
  static async start(): Promise<EtcdCluster> {
    const nodes = await PeerProcesses.create();
    const names = ["n1", "n2", "n3"];
    const ports = freePorts(2 * names.length);
    const urlAt = (port: number | undefined): string => `http://127.0.0.1:${port}`;
    const members = names.map((name, at) => ({
      name,
      clientUrl: urlAt(ports[2 * at]),
      peerUrl: urlAt(ports[2 * at + 1]),
    }));
    const initialCluster = members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join(",");
    for (const { name, clientUrl, peerUrl } of members) {
      const settings = {
        "name": name,
        "data-dir": `${nodes.directory}/${name}`,
        "listen-client-urls": clientUrl,
        "advertise-client-urls": clientUrl,
        "listen-peer-urls": peerUrl,
        "initial-advertise-peer-urls": peerUrl,
        "initial-cluster": initialCluster,
      };
      nodes.start("etcd", Object.entries(settings).map(([flag, text]) => `--${flag}=${text}`));
    }
    const cluster = new EtcdCluster(nodes);
    try {
      await until("etcd has a leader", () => cluster.#findLeader(members.map(({ clientUrl }) => clientUrl)));
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
    return cluster;
  }

  /** The leader's client URL, which also serves the JSON gateway. */
  get leaderUrl(): string {
    return this.#leaderUrl;
  }

  /** Process ids of the nodes. */
  get pids(): readonly number[] {
    return this.#nodes.pids;
  }

  /** Returns an operation that puts to `keys` keys in round-robin order. */
  puts(keys: number): Operation {
    let serial = 0;
    const encodedValue = field(2, value);
    return (done) => void this.#call("KV/Put", [field(1, `key${serial++ % keys}`), encodedValue]).then(done, fail);
  }

  /**
   * Returns an operation that reads `keys` keys in round-robin order. The reads are linearizable, which is etcd's
   * default.
   */
  gets(keys: number): Operation {
    let serial = 0;
    return (done) => {
      const key = `key${serial++ % keys}`;
      void this.#call("KV/Range", [field(1, key)]).then((reply) => {
        if (!reply.includes(value)) throw new Error(`etcd has no value for ${key}`);
        done();
      }).catch(fail);
    };
  }

  /**
   * Creates a client of etcd's lock service, with its own connection and lease. Returns a function that acquires the
   * lock `name` and resolves to a second function, which releases the lock.
   */
  async contender(name: string): Promise<() => Promise<() => Promise<unknown>>> {
    const session = connect(this.#leaderUrl);
    session.on("error", () => {});
    const lease = this.#contenders.push(session);
    await callOn(session, "etcdserverpb.Lease/LeaseGrant", [integerField(1, 3_600), integerField(2, lease)]);
    return async () => {
      const reply = await callOn(session, "v3lockpb.Lock/Lock", [field(1, name), integerField(2, lease)]);
      return () => callOn(session, "v3lockpb.Lock/Unlock", [field(1, String(fieldsOf(reply).get(2)))]);
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const session of this.#contenders) session.close();
    this.#leader?.close();
    await this.#nodes[Symbol.asyncDispose]();
  }

  async #findLeader(urls: readonly string[]): Promise<boolean> {
    for (const url of urls) {
      const session = connect(url);
      session.on("error", () => {});
      try {
        const status = fieldsOf(await callOn(session, "etcdserverpb.Maintenance/Status", []));
        const member = fieldsOf(status.get(1) as Buffer).get(2);
        if (member !== undefined && member === status.get(4)) {
          this.#leader = session;
          this.#leaderUrl = url;
          return true;
        }
      } catch {
        // The node is not listening yet.
      }
      session.destroy();
    }
    return false;
  }

  #call(method: string, fields: readonly Buffer[]): Promise<Buffer> {
    if (this.#leader === null) throw new Error("etcd has no leader");
    return callOn(this.#leader, `etcdserverpb.${method}`, fields);
  }
}

/** Calls a method and returns the reply's protobuf. Rejects when the call fails. */
function callOn(session: ClientHttp2Session, method: string, fields: readonly Buffer[]): Promise<Buffer> {
  const { promise, resolve, reject } = Promise.withResolvers<Buffer>();
  const message = Buffer.concat([Buffer.alloc(frameHeaderBytes), ...fields]);
  message.writeUInt32BE(message.length - frameHeaderBytes, 1);
  const stream = session.request({
    ":method": "POST",
    ":path": `/${method}`,
    "content-type": "application/grpc",
    "te": "trailers",
  });
  const parts: Buffer[] = [];
  let status: unknown;
  stream.on("response", (headers) => status = headers["grpc-status"]);
  stream.on("trailers", (headers) => status = headers["grpc-status"]);
  stream.on("data", (part: Buffer) => void parts.push(part));
  stream.on("error", reject);
  stream.on("close", () => {
    if (Number(status) === 0) resolve(Buffer.concat(parts).subarray(frameHeaderBytes));
    else reject(new Error(`etcd's ${method} failed with status ${status}`));
  });
  stream.end(message);
  return promise;
}

/** Encodes a protobuf field of type `bytes`. The value must be shorter than 128 bytes. */
function field(number: number, text: string): Buffer {
  const bytes = Buffer.from(text);
  return Buffer.concat([Buffer.from([number << 3 | 2, bytes.length]), bytes]);
}

/** Encodes a protobuf field of an integer type. The value must be below 16,384. */
function integerField(number: number, integer: number): Buffer {
  return Buffer.from([number << 3, integer & 0x7f | 0x80, integer >> 7]);
}

/** Decodes a protobuf message that contains only integers and bytes. Returns the values by field number. */
function fieldsOf(message: Buffer): Map<number, bigint | Buffer> {
  const fields = new Map<number, bigint | Buffer>();
  let at = 0;
  const varint = (): bigint => {
    let [result, shift] = [0n, 0n];
    for (;; shift += 7n) {
      const byte = message[at++] ?? 0;
      result |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) return result;
    }
  };
  while (at < message.length) {
    const tag = Number(varint());
    const integer = varint();
    if ((tag & 7) === 0) fields.set(tag >> 3, integer);
    else fields.set(tag >> 3, message.subarray(at, at += Number(integer)));
  }
  return fields;
}
