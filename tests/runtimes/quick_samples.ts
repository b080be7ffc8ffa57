/**
 * Input for the test of `quick/runner.ts`. Each name begins with the result that the runner must report.
 *
 * @module
 */
import { assert, assertThrows } from "@std/assert";
import * as sockets from "../../raft/common/platform/real_network.ts";

Deno.test("skipped: uses Deno", () => void Deno.memoryUsage());
Deno.test("skipped: wraps the stand-in's error", () => void assertThrows(() => Deno.memoryUsage(), RangeError));
Deno.test("failed: an assertion", () => assert(false));
Deno.test("failed: a step", async (test) => void await test.step("step", () => assert(false)));
Deno.test("failed: an unhandled rejection", () => void Promise.reject(new Error("unhandled")));
Deno.test("failed: the library uses Deno", () => new sockets.DenoNetwork().listenNow("127.0.0.1:0", () => {}).close());
Deno.test("passed: the library sees the real runtime", () =>
  assert(sockets.realNetwork instanceof sockets.NodeNetwork));
