import { assert } from "@std/assert";
import * as limits from "../../kv/limits.ts";
import { maxItems } from "../../raft/common/encoding/cbor.ts";
import { maxCallBytes } from "../../raft/rsm/service/client/contracts/options.ts";
import { maxWaitMs } from "../../raft/rsm/service/protocol.ts";
import { replyThresholds } from "../../raft/rsm/service/replies.ts";
import { wireLimits } from "../../raft/wire/limits.ts";

Deno.test("limits: the limits are consistent with each other", () => {
  const largestWrite = limits.maxKeyBytes + limits.maxValueBytes + 1024;
  assert(largestWrite < maxCallBytes, "the largest write can be sent");
  assert(limits.maxPageBytes > 2 * largestWrite, "the largest entry fits in a page");
  const largestPage = limits.maxPageBytes + 32 * limits.maxPageKeys;
  // A character may take three bytes, but the size estimate of a reply counts it as one byte. So the answers in a reply
  // may take three times `replyThresholds.bytes` before the last page is added.
  assert(
    3 * replyThresholds.bytes + largestPage < wireLimits.maxReplyFrameBytes,
    "a page fits in a reply, even if the reply already holds the largest possible answers",
  );
  const items = [4 * limits.maxPageKeys, 4 * limits.maxSizedKeys, 5 * limits.maxAnswerChanges];
  assert(Math.max(...items) < maxItems, "an answer stays below the CBOR item limit");
  assert(limits.clerkWatchBytes <= limits.maxPageBytes && limits.clerkWatchWaitMs <= maxWaitMs);
  assert(2 * limits.largestNumber <= Number.MAX_SAFE_INTEGER, "sums are exact");
  assert(limits.deletedKeysPerCommand <= limits.maxDeletedKeys && limits.defaultPageKeys <= limits.maxPageKeys);
});
