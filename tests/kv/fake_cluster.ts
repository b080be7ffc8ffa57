/**
 * A fake cluster whose servers share one key/value state machine and respond according to a script. The protocol and
 * the state machine are real, so a Clerk cannot distinguish this cluster from a real one.
 *
 * @module
 */
import type { KvTypes } from "../../kv/protocol.ts";
import { Clerk } from "../../kv/client/clerk.ts";
import type { ClerkOptions } from "../../kv/client/options.ts";
import type { Outcome } from "../../kv/state/store.ts";
import { answerShape, type KvAnswer } from "../../kv/operations/answers.ts";
import type { Operation } from "../../kv/operations/mod.ts";
import type { KvQuery } from "../../kv/operations/queries.ts";
import { KvMachine, type KvMachineOptions } from "../../kv/machine/machine.ts";
import { setImmediate } from "node:timers";
import type { CborValue } from "../../raft/common/encoding/cbor.ts";
import type { ServiceRequest } from "../../raft/rsm/service/protocol.ts";
import { itemReply } from "../../raft/rsm/service/replies.ts";
import { type Refusal, refusalReply } from "../../raft/wire/reply.ts";
import { reply } from "../../raft/rsm/service/server/execute.ts";
import { answerRequest, type Served } from "../../raft/rsm/service/server/requests.ts";
import { Sessions } from "../../raft/rsm/service/server/sessions.ts";
import { ManualClock } from "../support/manual_clock.ts";
import { WireListener } from "../../raft/wire/listener.ts";
import type { BodyWriter } from "../../raft/wire/rpc.ts";
import { RpcServer } from "../../raft/wire/rpc_server.ts";
import { WatchedNetwork } from "./watched_network.ts";

/** A server's reaction to a request. */
export type Action =
  /** Executes the request and replies, as a leader does. */
  | { readonly kind: "serve" }
  /** Executes the request, and closes the connection before the reply. */
  | { readonly kind: "serveAndHangUp" }
  /** Executes the request, and never replies. */
  | { readonly kind: "serveSilently" }
  /** Executes the request after a delay. */
  | { readonly kind: "serveAfter"; readonly delayMs: number }
  /** Executes the request, but sends this refusal instead of the result. */
  | { readonly kind: "serveAndRefuse"; readonly reply: Refusal }
  /** Sends this reply without executing the request, at once or after a delay. */
  | { readonly kind: "refuse"; readonly reply: Refusal; readonly delayMs?: number }
  /** Sends this answer to a long-polling query, without executing the query. */
  | { readonly kind: "answer"; readonly answer: KvAnswer }
  /** Sends this invalid reply without executing the request. */
  | { readonly kind: "replyRaw"; readonly body: CborValue }
  /** Closes the connection without executing the request. */
  | { readonly kind: "hangUp" }
  /** Ignores the request. */
  | { readonly kind: "ignore" };

type Request = ServiceRequest<Operation, KvQuery>;
type Machine = Sessions<Operation, Outcome, KvQuery, KvAnswer>;
type Respond = (reply: CborValue | BodyWriter) => void;

/** A received request. */
export interface Seen {
  /** The address of the server that received the request. */
  readonly address: string;
  /** The request. */
  readonly request: Request;
}

/** Returns the operations in an `execute` request, or an empty array for other kinds of request. */
export function operationsIn({ request }: Seen): readonly Operation[] {
  if (request.kind !== "execute") return [];
  const { command } = request;
  return command.kind === "open" || command.kind === "tokens"
    ? []
    : command.commands.flatMap((operation) => operation ?? []);
}

/** Returns the serial number of the first command that a request carries; 0 if it carries none. */
export function serialIn({ request }: Seen): number {
  return request.kind === "execute" && request.command.kind === "batch" ? request.command.firstSerial : 0;
}

export class FakeCluster implements AsyncDisposable {
  readonly clock = new ManualClock();
  readonly network = new WatchedNetwork();
  /** The servers' addresses. */
  readonly addresses: readonly string[];
  /** All requests in the order in which servers received them. */
  readonly seen: Seen[] = [];
  /** The state machine that all servers share. Tests replace it to make the cluster forget its sessions. */
  machine: Machine = this.newMachine();
  /** Decides how a server reacts to each request. By default, every request is executed. */
  script: (seen: Seen) => Action = () => ({ kind: "serve" });
  /** The member addresses that each server sends to a client when the client connects. */
  named: readonly string[] = [];
  readonly #listeners = new Map<string, WireListener>();
  readonly #servers: RpcServer<Request>[] = [];

  private constructor(count: number) {
    this.addresses = Array.from({ length: count }, (_, at) => `10.0.0.${at + 1}:7000`);
  }

  static async start(count: number): Promise<FakeCluster> {
    const cluster = new FakeCluster(count);
    for (const address of cluster.addresses) await cluster.startServer(address);
    return cluster;
  }

  async startServer(address: string, clusterId = "fake id"): Promise<void> {
    const { clock } = this;
    const server = new RpcServer<Request>(
      (request, respond, connection) => {
        const seen = { address, request };
        this.seen.push(seen);
        // Delay closing the connection, so that replies sent in this turn of the event loop still reach the client.
        const hangUp = (): void => void setImmediate(() => connection.close("scripted disconnect"));
        this.#act(this.script(seen), seen.request, respond, hangUp);
      },
      (item, offset, isOwn) => this.machine.protocol.readRequest(item, offset, isOwn),
      { clock },
    );
    this.#servers.push(server);
    const listener = await WireListener.listen(this.network, address, {
      clusterName: "fake",
      nodeId: address,
      clock,
      clusterId: () => clusterId,
      addresses: () => this.named,
      onPeer: () => {},
      onClient: (connection) => server.accept(connection),
    });
    this.#listeners.set(address, listener);
  }

  /** The number of open connections, summed over all servers. */
  get connectionCount(): number {
    return this.#servers.reduce((sum, server) => sum + server.connectionCount, 0);
  }

  /** Stops a server and closes its connections. */
  stopServer(address: string): void {
    this.#listeners.get(address)?.close();
    this.#listeners.delete(address);
  }

  /** Returns a Clerk for this cluster, without timeouts or jitter. */
  clerk(options: ClerkOptions = {}, addresses = this.addresses): Clerk {
    const { network, clock } = this;
    return new Clerk(addresses, { network, clock, random: { next: () => 0 }, timeoutMs: Infinity, ...options });
  }

  /** Advances the clock, then returns the result of a call. */
  async after<T>(durationMs: number, promise: Promise<T>): Promise<T> {
    promise.catch(() => {});
    await this.clock.advance(durationMs);
    return promise;
  }

  /** Reads a key from the machine itself, without a request. */
  value(key: string): string {
    const [answer] = this.machine.query([{ kind: "get", key }]);
    return answer !== undefined && "value" in answer ? String(answer.value) : "";
  }

  /**
   * Returns an empty state machine. Its sequence numbers continue after those of the current machine, because sequence
   * numbers are never reused.
   */
  newMachine(options: KvMachineOptions = {}): Machine {
    const machine: Machine = new Sessions(new KvMachine({ clock: this.clock, ...options }));
    const before = this.machine?.sequence ?? 0;
    for (let command = 0; command < before; command++) {
      machine.apply({ kind: "plain", commands: [{ kind: "expireLeases" }] }, { clusterTimeMs: 0 });
    }
    return machine;
  }

  /**
   * Returns the received commands, each as [server address, session, serial number, lowest outstanding serial number].
   */
  writesSeen(): [string, number, number, number][] {
    return this.seen.flatMap(({ address, request }) => {
      if (request.kind !== "execute" || request.command.kind !== "batch") return [];
      const { session, firstSerial, lowestSerial, commands } = request.command;
      return commands.map((_, at): [string, number, number, number] => [
        address,
        session,
        firstSerial + at,
        lowestSerial,
      ]);
    });
  }

  [Symbol.asyncDispose](): Promise<void> {
    for (const address of [...this.#listeners.keys()]) this.stopServer(address);
    return Promise.resolve();
  }

  #act(action: Action, request: Request, respond: Respond, hangUp: () => void): void {
    const serve = (answer: Respond): void => {
      if (request.kind === "status") answer(refusalReply({ kind: "unavailable", message: "no status here" }));
      else if (request.kind !== "execute") answerRequest(this.#served, request, answer, { isOpen: true });
      else this.#served.submit(request.command, request.entry, (outcome) => reply(this.#served, outcome, answer));
    };
    switch (action.kind) {
      case "serve":
        return serve(respond);
      case "serveAndHangUp":
        serve(() => {});
        return hangUp();
      case "serveSilently":
        return serve(() => {});
      case "serveAfter":
        this.clock.after(action.delayMs, () => serve(respond));
        return;
      case "serveAndRefuse":
        serve(() => {});
        return respond(refusalReply(action.reply));
      case "refuse":
        if (action.delayMs === undefined) return respond(refusalReply(action.reply));
        return void this.clock.after(action.delayMs, () => respond(refusalReply(action.reply)));
      case "answer":
        return respond(itemReply(action.answer, answerShape));
      case "replyRaw":
        return respond(action.body);
      case "hangUp":
        return hangUp();
      case "ignore":
        return;
    }
  }

  get #served(): Served<KvTypes> {
    const { machine, clock } = this;
    return {
      node: { id: "", leader: "", isOutdated: false },
      machine: machine.inner,
      submit: (command, _entry, callback) =>
        callback({ kind: "done", result: machine.apply(command, { clusterTimeMs: clock.wallMs() }) }),
      read: (queries, _consistency, callback) => callback({ kind: "done", answer: machine.query(queries) }),
      refusal: () => ({ kind: "unavailable", message: "" }),
      members: () => ({ state: "waiting", clusterId: "", peers: [], connections: 1 }),
      status: () => {
        throw new Error("no test asks for the status");
      },
    };
  }
}

/** Runs a test with two servers and two Clerks. */
export async function withClerks(
  body: (cluster: FakeCluster, first: Clerk, second: Clerk) => Promise<void>,
): Promise<void> {
  await using cluster = await FakeCluster.start(2);
  await using first = cluster.clerk();
  await using second = cluster.clerk();
  await body(cluster, first, second);
}
