/**
 * The service that the tests of this folder use: a line of words.
 *
 * @module
 */
import { encodeCbor } from "../../../raft/encoding/cbor.ts";
import { CborReader } from "../../../raft/encoding/cbor_reader.ts";
import { CborWriter } from "../../../raft/encoding/cbor_writer.ts";
import type { Shape } from "../../../raft/encoding/shape.ts";
import { ShapeError } from "../../../raft/encoding/fields.ts";
import { ServiceClient } from "../../../raft/service/client/client.ts";
import type { Protocol, Restoring, ServedMachine } from "../../../raft/service/served_machine.ts";
import { Service } from "../../../raft/service/server/server.ts";
import type { Simulation } from "../../../raft/testing/simulation.ts";

const text: Shape<string> = {
  write(to, item) {
    if (item === "") throw new ShapeError("it is empty");
    to.text(item);
  },
  read(from) {
    const item = from.text();
    if (item === "bad") throw new ShapeError("this word is not taken");
    return item;
  },
};

/** A word is a command, a result, a query and an answer. */
export const protocol: Protocol<string, string, string, string> = {
  command: text,
  result: text,
  query: text,
  answer: text,
};

/** The protocol of a program of some version. Words that begin with "v4" need version 4. */
export function protocolOf(version: number): Protocol<string, string, string, string> {
  const sinceOf = (word: string): number => Number(/^v(\d)/.exec(word)?.[1] ?? 0);
  const read: Shape<string>["read"] = (from) => {
    const word = text.read(from);
    if (sinceOf(word) > version) throw new ShapeError(`${word} is unknown`);
    return word;
  };
  return { ...protocol, command: { ...text, read }, sinceOf };
}

/** Appends words to a line. The result is the new length of the line. */
export class Line implements ServedMachine<string, string, string, string> {
  readonly protocol: Protocol<string, string, string, string>;
  words: string[] = [];

  constructor(version = 3) {
    this.protocol = protocolOf(version);
  }

  apply(word: string): string {
    return String(this.words.push(word));
  }
  query(word: string): string {
    return String(this.words.filter((one) => one === word).length);
  }
  snapshot(): Iterable<Uint8Array> {
    return [encodeCbor([...this.words])];
  }
  restoring(): Restoring {
    const bytes = new CborWriter();
    return {
      push: (chunk) => bytes.raw(chunk),
      end: () => {
        const reader = new CborReader(bytes.view());
        this.words = Array.from({ length: reader.array() }, () => reader.text());
      },
    };
  }
}

/** A node. */
export type LineService = Service<string, string, string, string>;

/** The nodes' addresses. */
export const peers: Record<string, string> = { n1: "10.0.0.1:7001", n2: "10.0.0.2:7001", n3: "10.0.0.3:7001" };
/** The nodes' names. */
export const names = Object.keys(peers);

/** Three simulated nodes of the service. */
export class LineCluster {
  readonly nodes = new Map<string, LineService>();
  readonly machines = new Map<string, Line>();
  readonly #simulation: Simulation;

  constructor(simulation: Simulation) {
    this.#simulation = simulation;
  }

  async start(id: string, version = 3): Promise<void> {
    const machine = new Line(version);
    this.machines.set(id, machine);
    const platform = { ...this.#simulation.process(id).start(), version };
    const listen = peers[id] ?? "";
    const options = { id, listen, peers, dataDir: "data", insecure: true, maxRaftState: 20_000, platform };
    this.nodes.set(id, await Service.start(machine, options));
  }

  leader(): string | undefined {
    return names.find((id) => this.#simulation.process(id).isAlive && this.nodes.get(id)?.status().role === "leader");
  }

  client(name: string): ServiceClient<string, string, string, string> {
    return new ServiceClient(Object.values(peers), protocol, this.#simulation.process(name).start());
  }
}
