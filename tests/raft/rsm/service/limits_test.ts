import { assert } from "@std/assert";
import { clientLimits, maxCallBytes } from "../../../../raft/rsm/service/client/contracts/options.ts";
import { maxBatch } from "../../../../raft/rsm/service/protocol.ts";
import { replyThresholds } from "../../../../raft/rsm/service/replies.ts";
import { maxOutstanding } from "../../../../raft/rsm/service/session_table.ts";
import { windowThresholds } from "../../../../raft/rsm/service/window.ts";
import { wireLimits } from "../../../../raft/wire/limits.ts";

Deno.test("service limits: the limits are consistent with each other", () => {
  const { callsPerBatch, bytesPerBatch, callsPerEntry, bytesPerEntry, maxInFlightCalls } = clientLimits;
  assert(callsPerBatch <= callsPerEntry && callsPerEntry <= maxBatch);
  const largestBatch = Math.max(bytesPerBatch + maxCallBytes, bytesPerEntry) + 1024;
  assert(largestBatch < wireLimits.maxClientFrameBytes, "the largest batch fits in a client's frame and in the log");
  assert(maxOutstanding >= maxInFlightCalls + 2 * callsPerEntry, "the session limit does not throttle a client");
  assert(maxInFlightCalls <= wireLimits.maxInflightRequests, "a server does not stop reading from a client");
  assert(windowThresholds.max + largestBatch < wireLimits.maxInflightBytes);
  assert(8 * replyThresholds.bytes <= wireLimits.maxReplyFrameBytes);
});
