import { assertEquals, assertThrows } from "@std/assert";
import { splitAddress } from "../../../raft/common/encoding/split_address.ts";
import { readAddress, readPeers, readServers } from "../../../raft/settings/addresses.ts";
import { UsageError } from "../../../shell/common/failure.ts";

Deno.test("splitAddress reads names, IPv4 and bracketed IPv6 addresses", () => {
  assertEquals(splitAddress("127.0.0.1:7001"), { host: "127.0.0.1", port: 7001 });
  assertEquals(splitAddress("node-1.example:1"), { host: "node-1.example", port: 1 });
  assertEquals(splitAddress("[::1]:65535"), { host: "::1", port: 65_535 });
});

const badAddresses: readonly (readonly [address: string, problem: string])[] = [
  ["", "an address is missing"],
  ["localhost", '"localhost" has no port'],
  ["localhost:", '"localhost:" has no port'],
  [":7001", '":7001" has no host'],
  ["localhost:http", '"http" is not a port'],
  ["localhost:70000", "port 70000 does not exist (1 to 65535)"],
  ["local host:1", '"local host:1" contains a space'],
  ...["::1:7001", "fd00::a"].map((text) =>
    [text, `"${text}" has several colons (an IPv6 address goes between brackets, before the port: [::1]:7001)`] as const
  ),
  ["[fd00::1]", '"[fd00::1]" has no port'],
  ["[fd00::1]:http", '"http" is not a port'],
  ["[fd00::1]7001", '"[fd00::1]7001" has no colon before its port'],
  ["[fd00::1:7001", '"[fd00::1:7001" has no closing bracket'],
  ["[node]:7001", '"node" is not an IPv6 address'],
  ["host:1:2", '"host:1" is not a host'],
  [
    "[fe80::1%lo]:7001",
    '"[fe80::1%lo]:7001" has an IPv6 zone, which means something only on one machine (use an address that is not link-local)',
  ],
  ["http://localhost:7001", '"http://localhost:7001" is a URL'],
];

for (const [address, problem] of badAddresses) {
  Deno.test(`splitAddress explains the error in ${JSON.stringify(address)}`, () => {
    assertEquals(splitAddress(address), { problem });
  });
}

Deno.test("readAddress accepts port 0 only if it is allowed", () => {
  assertEquals(readAddress("--listen", "127.0.0.1:0", true), "127.0.0.1:0");
  assertThrows(() => readAddress("--listen", "127.0.0.1:0"), UsageError, "port 0 cannot be dialled");
});

Deno.test("readServers reads a list, ignores spaces and removes duplicates", () => {
  assertEquals(readServers("a:1, b:2,a:1"), ["a:1", "b:2"]);
});

Deno.test("readServers names the part that is wrong", () => {
  assertThrows(() => readServers("a:1,b,c:3"), UsageError, 'Cannot read --servers "a:1,b,c:3": "b" has no port');
  assertThrows(() => readServers("a:1,,"), UsageError, "an address is missing");
});

Deno.test("a list may be separated by commas, semicolons, spaces or lines, and end with a separator", () => {
  for (const separator of [",", " , ", ";", " ", "\t", "\n", ",\r\n  "]) {
    for (const end of ["", separator]) {
      assertEquals(readServers(`a:1${separator}[::1]:2${end}`), ["a:1", "[::1]:2"]);
      assertEquals({ ...readPeers(`n1=a:1${separator}n2 = b:2${end}`) }, { n1: "a:1", n2: "b:2" });
    }
  }
});

Deno.test("readPeers reads ids and addresses", () => {
  assertEquals({ ...readPeers("n1=a:1, n2=[::1]:2") }, { n1: "a:1", n2: "[::1]:2" });
});

const badPeers: readonly (readonly [list: string, message: string])[] = [
  ["n1=a:1,n2", '"n2" has no id'],
  ["n1=a:1,n2=b", '"b" has no port; write n2=HOST:PORT, such as n2=127.0.0.1:7001'],
  ["n1=a:1,=b:2", '"=b:2" has no id before the ='],
  ["n1=a:1,n1=b:2", "n1 is named twice"],
  ["n1=a:1,,n2=b:2", "the list has an empty entry"],
  ["n1=a:0", "port 0 of n1 cannot be dialled"],
  [`${"x".repeat(65)}=a:1`, "is 65 characters long"],
];

for (const [list, message] of badPeers) {
  Deno.test(`readPeers explains the error in ${JSON.stringify(list.slice(0, 24))}`, () => {
    assertThrows(() => readPeers(list), UsageError, message);
  });
}

Deno.test("readPeers accepts ids that are property names of Object.prototype", () => {
  assertEquals(Object.keys(readPeers("constructor=a:1,__proto__=b:2")), ["constructor", "__proto__"]);
});
