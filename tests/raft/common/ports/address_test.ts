/** Parsing and formatting addresses. */
import { assert, assertEquals, assertThrows } from "@std/assert";
import {
  AddressError,
  describeSocketError,
  formatAddress,
  isLoopback,
  parseAddress,
} from "../../../../raft/common/ports/network.ts";

Deno.test("address: valid addresses round-trip", () => {
  for (const text of ["127.0.0.1:7001", "localhost:0", "n1.example.com:65535", "[::1]:7001", "[fe80::1]:80"]) {
    assertEquals(formatAddress(parseAddress(text)), text);
  }
  assertEquals(parseAddress("[::1]:7001"), { hostname: "::1", port: 7001 });
});

Deno.test("address: invalid addresses are refused with a message that shows the expected format", () => {
  const bad = ["", "7001", "host", "host:", ":7001", "host:65536", "host:1e3", "host:-1", "::1:7001", "[::1]", "a b:1"];
  for (const text of [...bad, "host:70010", "http://host:80", "host:7001 "]) {
    assertThrows(() => parseAddress(text), AddressError, `Cannot use the address "${text}": write HOST:PORT`);
  }
});

Deno.test("address: the message for an invalid IPv6 address shows brackets, and names a zone as the cause", () => {
  assertThrows(() => parseAddress("fd00::1"), AddressError, "for example [fd00::1]:7001");
  assertThrows(() => parseAddress("[fe80::1%lo]:7001"), AddressError, "it has an IPv6 zone");
});

Deno.test("address: isLoopback accepts only loopback hosts", () => {
  for (const host of ["localhost", "127.0.0.1", "127.8.8.8", "::1", "::ffff:127.0.0.1"]) assert(isLoopback(host), host);
  for (const host of ["0.0.0.0", "::", "10.0.0.1", "127.evil.com", "1270.0.1.1"]) assert(!isLoopback(host), host);
});

Deno.test("a failed connection always has a reason, even for a host name with several addresses", () => {
  const refused = Object.assign(new Error("connect ECONNREFUSED"), { code: "ECONNREFUSED" });
  const silent = Object.assign(new Error(""), { code: "ETIMEDOUT" });
  assertEquals(
    describeSocketError(new AggregateError([refused, silent, refused])),
    "connection refused: nothing listens there; ETIMEDOUT",
  );
  assertEquals(describeSocketError(new Error("")), "Error");
});
