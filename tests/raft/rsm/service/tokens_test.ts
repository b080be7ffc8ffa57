/** Access tokens in the state: validation, lookup and snapshots. */
import { assertEquals, assertNotEquals, assertStringIncludes, assertThrows } from "@std/assert";
import { ShapeError } from "../../../../raft/common/encoding/fields.ts";
import { fromValue } from "../../../../raft/common/encoding/layout.ts";
import { Sessions } from "../../../../raft/rsm/service/server/sessions.ts";
import {
  cleartextProblem,
  maxTokens,
  presentedToken,
  type Token,
  type TokenCommand,
  tokensLayout,
  TokenTable,
} from "../../../../raft/rsm/service/tokens.ts";
import { Line } from "./line_cluster.ts";

const ops: Token = { name: "ops", read: false, write: false, admin: true, prefix: null };
const reader: Token = { name: "reader", read: true, write: false, admin: false, prefix: "a/" };

function adding(token: Token, secret = "secret"): TokenCommand {
  return { kind: "add", ...token, hash: presentedToken(`${token.name}.${secret}`).hash };
}

Deno.test("tokens: an invalid command is refused with advice, and changes nothing", () => {
  const table = new TokenTable();
  const refused: readonly (readonly [TokenCommand, string])[] = [
    [adding({ ...ops, admin: false }), "it has no rights; give it read, write or admin"],
    [adding(reader), "the first token must have the right admin"],
    [adding({ ...ops, name: "a.b" }), "its name must be 1 to 64 letters"],
    [adding({ ...ops, prefix: "a" }), "admin is about the whole cluster; leave the prefix out, or admin"],
    [{ ...adding(ops), hash: "7f" } as TokenCommand, "its hash must be a SHA-256"],
    [{ kind: "remove", name: "ops" }, "there is no token ops"],
  ];
  for (const [command, problem] of refused) {
    const result = table.apply(command);
    assertStringIncludes(result.problem ?? "", problem);
    assertEquals(result.tokens, []);
  }
});

Deno.test("tokens: add is idempotent; a different secret under the same name is refused", () => {
  const table = new TokenTable();
  assertEquals(table.apply(adding(ops)), { problem: null, tokens: [ops] });
  assertEquals(table.apply(adding(ops)), { problem: null, tokens: [ops] });
  assertStringIncludes(table.apply(adding(ops, "other")).problem ?? "", "there is a token ops already");
  assertEquals(table.find(presentedToken("ops.other")), null);
});

Deno.test("tokens: the last admin token cannot be removed while other tokens exist", () => {
  const table = new TokenTable();
  table.apply(adding(ops));
  table.apply(adding(reader));
  assertStringIncludes(
    table.apply({ kind: "remove", name: "ops" }).problem ?? "",
    "is the last token with the right admin; remove the others first, or make another one",
  );
  assertEquals(table.apply({ kind: "remove", name: "reader" }).tokens, [ops]);
  assertEquals(table.apply({ kind: "remove", name: "ops" }), { problem: null, tokens: [] });
});

Deno.test("tokens: the number of tokens is limited", () => {
  const table = new TokenTable();
  for (let count = 0; count < maxTokens; count++) table.apply(adding({ ...ops, name: `t${count}` }));
  assertStringIncludes(table.apply(adding(ops)).problem ?? "", "there are 256 tokens already");
});

Deno.test("tokens: a lookup needs both name and secret, and the secret is not stored", () => {
  const table = new TokenTable();
  table.apply(adding(ops));
  assertEquals(table.find(presentedToken("ops.secret"))?.name, "ops");
  for (const text of ["ops.", "ops", "reader.secret", ".secret", "", "ops.secre", "ops.SECRET"]) {
    assertEquals(table.find(presentedToken(text)), null, text);
  }
  assertEquals(JSON.stringify(table.tokens).includes("secret"), false);
});

Deno.test("tokens: a snapshot contains the tokens, and uses the older format if there are no tokens", async () => {
  const machine = new Sessions(new Line());
  const before = [...machine.slices()][0];
  const context = { clusterTimeMs: 1, index: 1, term: 1 };
  machine.apply({ kind: "tokens", commands: [adding(ops), adding(reader)] }, context);
  const chunks = [...machine.slices()];
  const restored = new Sessions(new Line());
  await restored.restore(ReadableStream.from(chunks));
  assertEquals(restored.tokens.tokens, machine.tokens.tokens);
  assertEquals(restored.tokens.find(presentedToken("reader.secret"))?.prefix, "a/");
  assertNotEquals(chunks[0], before);
  machine.apply({ kind: "tokens", commands: [{ kind: "remove", name: "reader" }] }, context);
  machine.apply({ kind: "tokens", commands: [{ kind: "remove", name: "ops" }] }, context);
  assertEquals([...machine.slices()][0]?.slice(0, 20), before?.slice(0, 20));
  for (const cbor of [["ops"], [["ops", "7f", true, true, true, null]]]) {
    assertThrows(() => fromValue(tokensLayout, cbor), ShapeError);
  }
});

Deno.test("tokens: sending a token to another machine requires TLS", () => {
  const tls = { cert: "c", key: "k", ca: "a" };
  assertEquals(cleartextProblem(["127.0.0.1:1", "localhost:1", "[::1]:1"], undefined), null);
  assertEquals(cleartextProblem(["10.0.0.1:1"], tls), null);
  assertStringIncludes(
    cleartextProblem(["127.0.0.1:1", "10.0.0.1:7"], undefined) ?? "",
    "the connection to 10.0.0.1:7",
  );
});
