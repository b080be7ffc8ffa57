/** Tests how a node replies to each kind of request, for each outcome. */
import { assertEquals, assertThrows } from "@std/assert";
import { type CborValue, decodeCbor } from "../../../../../raft/common/encoding/cbor.ts";
import { CborWriter } from "../../../../../raft/common/encoding/cbor_writer.ts";
import type { ReadOutcome, SubmitOutcome } from "../../../../../raft/node/pending/errors.ts";
import type { ServiceRequest, SessionResult } from "../../../../../raft/rsm/service/protocol.ts";
import type { Waiter, Waiting } from "../../../../../raft/rsm/service/served_machine.ts";
import type { Refusal } from "../../../../../raft/wire/reply.ts";
import type { Respond } from "../../../../../raft/wire/rpc_server.ts";
import { reply } from "../../../../../raft/rsm/service/server/execute.ts";
import { answerRequest, type Readable } from "../../../../../raft/rsm/service/server/requests.ts";
import { protocol } from "../line_cluster.ts";

type Node = Readable<string, string, string, string>;

/**
 * Returns the reply of a node whose commands and reads have the given outcomes, or null if the node has not replied
 * yet.
 */
function replyOf(
  request: ServiceRequest<string, string>,
  node: {
    readonly submitted?: SubmitOutcome<SessionResult<string> | Refusal>;
    readonly read?: ReadOutcome<readonly string[] | Refusal>;
    readonly waiting?: Waiting<string, string>;
    readonly leader?: string;
    readonly isOutdated?: boolean;
  },
): CborValue {
  const { submitted, read, waiting, leader = "n1", isOutdated = false } = node;
  const served: Node = {
    node: { id: "n1", leader, isOutdated, clusterVersion: 0 },
    machine: waiting === undefined ? { protocol } : { protocol, waiting },
    read: (_queries, _consistency, callback) => read !== undefined && callback(read),
    refusal: (reason, leader) => ({ kind: "unavailable", message: `${reason} ${leader}` }),
    members: () => ({ state: "waiting", clusterId: "", peers: [], connections: 1 }),
    status: () => {
      throw new Error("unexpected status request");
    },
  };
  let replied: CborValue = null;
  const respond: Respond = (body) => {
    const writer = new CborWriter();
    if (typeof body === "function") body(writer);
    else writer.value(body);
    replied = decodeCbor(writer.finish());
  };
  if (request.kind === "execute") reply(served, submitted!, respond);
  else answerRequest(served, request, respond, { isOpen: true });
  return replied;
}

const notDone = { kind: "notDone", reason: "notLeader", leader: "n2" } as const;

Deno.test("requests: the reply reports a command's outcome", () => {
  const execute = { kind: "execute", command: { kind: "open" }, entry: new Uint8Array() } as const;
  const replyTo = (submitted: SubmitOutcome<SessionResult<string> | Refusal>): CborValue =>
    replyOf(execute, { submitted });
  assertEquals(replyTo({ kind: "done", result: { kind: "opened", session: 7 } }), [0, 7]);
  assertEquals(replyTo({ kind: "done", result: { kind: "results", results: ["a", null] } }), [0, ["a", null]]);
  assertEquals(replyTo({ kind: "done", result: { kind: "expired" } }), [5]);
  assertEquals(replyTo({ kind: "done", result: { kind: "elsewhere", number: 3 } }), [9, 3]);
  assertEquals(replyTo(notDone), [3, "notLeader n2"]);
  assertEquals(replyTo({ kind: "unknown", reason: "stopped" }), [2, "this server does not know the outcome: stopped"]);
});

Deno.test("requests: only an up-to-date leader rejects an invalid request, and other nodes redirect it", () => {
  const request = { kind: "badRequest", problem: "why" } as const;
  assertEquals(replyOf(request, {}), [4, "why"]);
  assertEquals(replyOf(request, { leader: "n2" }), [3, "notLeader n2"]);
  assertEquals(replyOf(request, { isOutdated: true }), [3, "notLeader null"]);
});

Deno.test("requests: the reply reports a read's outcome", () => {
  const request = { kind: "read", consistency: "stale", queries: ["q"] } as const;
  const replyTo = (read: ReadOutcome<readonly string[] | Refusal>): CborValue => replyOf(request, { read });
  assertEquals(replyTo({ kind: "done", answer: ["a"] }), [0, ["a"]]);
  assertEquals(replyTo({ kind: "done", answer: { kind: "elsewhere", number: 3 } }), [9, 3]);
  // The RPC layer turns this exception into a reply; see failed_request_test.ts.
  assertThrows(() => replyTo({ kind: "failed", error: new Error("no such word") }), Error, "no such word");
  assertEquals(replyTo({ ...notDone, reason: "notCaughtUp" }), [3, "notCaughtUp n2"]);
});

Deno.test("requests: a long poll waits only if it has no answer yet, and only after a linearizable read has succeeded", () => {
  const waiters: Waiter<string>[] = [];
  let available: string | null = null;
  let hasCapacity = true;
  const waiting: Waiting<string, string> = {
    check: () => available,
    wait: (_query, waiter) => hasCapacity && waiters.push(waiter) > 0,
    close: () => {},
  };
  const wait = { kind: "wait", waitMs: 9, query: "q" } as const;
  const read = { kind: "done", answer: ["now"] } as const;
  assertEquals(replyOf(wait, { read }), [4, "this machine does not support long-poll queries"]);
  assertEquals(replyOf({ ...wait, waitMs: 0 }, { read, waiting }), [0, "now"]);
  assertEquals([replyOf(wait, { read: notDone, waiting }), waiters.length], [[3, "notLeader n2"], 0]);
  assertEquals([replyOf(wait, { read, waiting }), waiters.length, waiters[0]?.waitMs], [null, 1, 9]);
  hasCapacity = false;
  assertEquals(replyOf(wait, { read, waiting }), [8, "too many queries are waiting at this server"]);
  available = "available";
  assertEquals(replyOf(wait, { waiting }), [0, "available"], "an available answer needs no leader");
  available = null;
  const immediate = (answer: string | null): Waiting<string, string> => ({
    ...waiting,
    wait: (_query, waiter) => {
      waiter.answer(answer);
      return true;
    },
  });
  assertEquals(replyOf(wait, { read, waiting: immediate("later") }), [0, "later"]);
  assertEquals(replyOf(wait, { read, waiting: immediate(null) }), [3, "this server no longer serves this query"]);
});
