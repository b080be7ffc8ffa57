/**
 * The quick tests that fail on the newest Node or Bun, and why that is accepted. A test that needs Deno is skipped
 * without an entry. If a user can meet a difference, `docs/limits.md` must describe it.
 *
 * @module
 */

/** An accepted failure. The same test still counts as failed with any other error. */
export interface Exception {
  /** Matches `FILE: TEST`. */
  readonly test: RegExp;
  readonly error: RegExp;
  readonly reason: string;
  /** Whether the test may also pass. Otherwise, an exception that is not needed is an error. */
  readonly dependsOnTiming?: true;
}

const onBoth: readonly Exception[] = [
  {
    test: /real_network_test.ts: deno network: /,
    error: /Deno is not defined|instance of "ConnectionRefusedError"/,
    reason: "These test Deno's sockets; the same tests run for those of node:net",
  },
  {
    test: /local connections: a loop of quick calls makes at most 32/,
    error: /: 3\d\d turns/,
    reason: "Only Deno needs empty turns; other runtimes poll their sockets in every turn",
  },
  {
    test: /errors: the name, stack and plain properties reach the caller/,
    error: /Expected actual: "TypeError: .*\s+at priceOf /,
    reason: "The library cuts its own frames from the stack by their file name, which a bundle does not have",
  },
];

const onNode: readonly Exception[] = [
  {
    test: /memory limit: Node's flags count only on Node/,
    error: /- Infinity/,
    reason: "The test expects to run on another runtime",
  },
];

const onBun: readonly Exception[] = [
  {
    test: /putJson rejects values that JSON would reject|a name such as 'toString' is an ordinary key/,
    error: /cannot serialize cyclic structures|include "reading 'isAdmin'"/,
    reason: "The tests expect V8's wording of a TypeError",
  },
  {
    test: /map_properties_test.ts: a property of a .* ReplicatedMap is rejected/,
    error: /include "size", but got "Attempted to assign to readonly property/,
    reason: "Only V8 names the property in this TypeError",
  },
  {
    test: /backpressure: the bytes of requests in flight are limited too/,
    error: /Expect 1[2-6] <= 11/,
    reason: "The limit can be exceeded by one read, and Bun's reads are larger than the 64 KiB that the test allows",
    dependsOnTiming: true,
  },
  {
    test: /toJson and sessionToJson refuse an object/,
    error: /is an instance of Headers/,
    reason: "Bun's Headers have toJSON, so nothing is dropped",
  },
  {
    test: /KV Connect: a write returns its version|Deno KV's sums: /,
    error: /not valid V8 values|null !== 0/,
    reason: "The tests create their input with node:v8, which has another format on Bun",
  },
  {
    test: /memory limit: Bun has no heap limit/,
    error: /^AssertionError\n/,
    reason: "The test first expects the heap limit of V8",
  },
  {
    test: /errors: any thrown value has details of a bounded size/,
    error: /\{\s+\+ +column: \d+,\s+\+ +line: \d+,\s+small: 1\s+\}/,
    reason: "Every error has a line and a column, which look like properties that a command has assigned",
  },
  {
    test: /state: common JavaScript idioms/,
    error: /isDeepStrictEqual\(s\.mine, s\.theirs\)/,
    reason: "Bun compares Maps and Sets natively, and so cannot see the contents of those in the state",
  },
  {
    test: /the stack of a failed call names its caller|stacks name the caller/,
    error: /to contain: "theCaller"/,
    reason: "Bun's stacks do not follow a promise that resolves another",
  },
  {
    test: /or an unhandled rejection, fails the run/,
    error: /Expected function to reject/,
    reason: "Bun reports an unhandled rejection too late for a short simulated run",
  },
];

/** The exceptions of each runtime. */
export const exceptions = { "node@latest": [...onBoth, ...onNode], "bun@latest": [...onBoth, ...onBun] };
