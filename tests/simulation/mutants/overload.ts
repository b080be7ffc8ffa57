/**
 * Bugs that make a cluster collapse under overload, or keep the memory of clients that have left.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const origin = "every backlog converges, and a retry adds no load";
const release = "raft/service/client/session_release.ts";
const sessions = "raft/service/session_table.ts";

const mutants: readonly Omit<Mutant, "origin">[] = [
  {
    name: "overload-client-sends-everything",
    file: "raft/service/client/flow_control.ts",
    find: " && this.#window.isOpen && ",
    replace: " && ",
    whyItMatters: "the leader spends its time on receiving calls that it must refuse",
  },
  {
    name: "overload-server-accepts-everything",
    file: "raft/service/server/admission.ts",
    find: "leftMs > 0 && this.#queues.size === 0 && this.#window.isOpen",
    replace: "leftMs > -Infinity",
    whyItMatters: "every call waits in the log until its client has given up",
  },
  {
    name: "overload-deadline-not-sent",
    file: "raft/service/client/batch_codec.ts",
    find: "return isTimed ? timedRequest(timeoutMs, request) : request;",
    replace: "return request;",
    whyItMatters: "the leader works on calls that have timed out",
  },
  {
    name: "overload-renewals-wait-in-line",
    file: "kv/protocol.ts",
    find: "  isUrgent: isRenewal,\n",
    replace: "",
    whyItMatters: "an overloaded client loses its leases and locks",
  },
  {
    name: "overload-requests-not-sliced",
    file: "raft/wire/time_slices.ts",
    find: "const sliceMs = 20;",
    replace: "const sliceMs = Infinity;",
    whyItMatters: "heartbeats wait behind clients' requests, and the leader is deposed",
  },
  {
    name: "overload-search-redials",
    file: "raft/service/client/channel.ts",
    find: "if (!isOfUse || ",
    replace: "if (true || ",
    whyItMatters: "while there is no leader, all clients repeat their handshakes several times a second",
  },
  {
    name: "overload-doomed-calls-sent",
    file: "raft/service/client/flow_control.ts",
    find: "return wasRefused ?",
    replace: "return wasRefused && timeoutMs < 0 ?",
    whyItMatters: "much of what an overloaded client sends is refused",
  },
  {
    name: "overload-calls-fail-late",
    file: "raft/service/client/flow_control.ts",
    find: "return this.isBacklogged && deadlineMs - nowMs <",
    replace: "return this.isBacklogged && Infinity * deadlineMs - nowMs <",
    whyItMatters: "calls are sent although they cannot complete in time",
  },
  {
    name: "overload-handshake-restarted",
    file: "raft/service/client/connector.ts",
    find: "export const dialTimeoutFactor = 4;",
    replace: "export const dialTimeoutFactor = 1;",
    whyItMatters: "a server that is busy with handshakes must start them all again",
  },
  {
    name: "overload-no-backoff",
    file: "raft/service/client/client.ts",
    find: "this.#flows[batch.lane].pause(nowMs);",
    replace: 'if (refusal.kind === "diskFull") this.#flows[batch.lane].pause(nowMs);',
    whyItMatters: "a refused request is sent again at once, so refusing it adds load",
  },
  {
    name: "overload-several-dials-per-node",
    file: "raft/service/client/channel.ts",
    find: "if (this.#dials.has(address)) return",
    replace: "if (this.#dials.size < 0) return",
    also: [{
      file: "raft/service/client/channel.ts",
      find: "left > 0 && this.#dials.has(address);",
      replace: "left < 0;",
    }],
    whyItMatters: "a server that is slow in its handshakes gets another one from each client in every round",
  },
  {
    name: "session-not-closed",
    file: release,
    find: "this.#report(closingSerial, resolve)",
    replace: "this.#report(this.#session()?.lowestSerial ?? 1, resolve)",
    whyItMatters: "the sessions of closed clients stay for an hour",
  },
  {
    name: "session-results-kept-while-idle",
    file: release,
    find: "    this.#releaseWhenIdle();\n  }\n",
    replace: "  }\n",
    whyItMatters: "an idle client keeps the results of its last burst",
  },
  {
    name: "session-expiry-stalls",
    file: sessions,
    find: "? Infinity : thresholds.expiredAtOnce;",
    replace: "? Infinity : 0;",
    whyItMatters: "the sessions of crashed clients pile up until they displace those of live clients",
  },
  {
    name: "session-expiry-in-one-turn",
    file: sessions,
    find: "? Infinity : thresholds.expiredAtOnce;",
    replace: "? Infinity : Infinity;",
    whyItMatters: "an hour after a fleet of clients has crashed, one entry pauses all nodes",
  },
  {
    name: "session-memory-unlimited",
    file: sessions,
    find: "this.memoryBytes > maxMemoryBytes;",
    replace: "false;",
    whyItMatters: "clients that crash fill the memory of all nodes, although the store is empty",
  },
];

export const overloadMutants: readonly Mutant[] = mutants.map((mutant) => ({ ...mutant, origin, focus: "steady" }));
