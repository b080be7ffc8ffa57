/** The proof of the node key holds for one connection, one direction and one address. */
import { assert, assertEquals, assertThrows } from "@std/assert";
import { NodeOptionsError } from "../../../mod.ts";
import { readNodeKey } from "../../../raft/server/node_key.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { dial } from "../../../raft/wire/dial.ts";
import { frameHeaderBytes } from "../../../raft/wire/frame.ts";
import { anonymousHello, type Caller } from "../../../raft/wire/hello.ts";
import { wireLimits } from "../../../raft/wire/limits.ts";
import { WireListener } from "../../../raft/wire/listener.ts";
import { challengeFor, isOfferFor, newOffer, responseTo, withNodeKey } from "../../../raft/wire/node_proof.ts";
import { newNodeKey } from "../../support/node_key.ts";
import { tunnelled } from "../../support/relays.ts";

let nonces = 0;
const key = { secret: "k".repeat(32), newNonce: () => String(nonces++), isDemanded: () => false };
const address = "127.0.0.1:7001";
const itemOf = ({ frame }: { frame: Uint8Array }): Uint8Array => frame.subarray(frameHeaderBytes);

Deno.test("node proof: neither side's proof can be replayed or reflected", () => {
  const offer = newOffer(key, address, undefined);
  const challenge = challengeFor(key, offer);
  const response = responseTo(itemOf(challenge), key, offer)!;
  assert(response.isProven && challenge.isMetBy(itemOf(response)));

  assert(!challengeFor(key, offer).isMetBy(itemOf(response)));
  assert(!responseTo(itemOf(challenge), key, newOffer(key, address, undefined))!.isProven);
  assert(!responseTo(itemOf(challenge), key, { ...offer, addresses: ["127.0.0.1:7002"] })!.isProven);
  const reflected = Uint8Array.of(...itemOf(response).subarray(0, -64), ...challenge.frame.subarray(-64));
  assert(!challenge.isMetBy(reflected));
  for (const item of [[], [0x80], [0x9a, 255, 255, 255, 255]]) assert(!challenge.isMetBy(Uint8Array.from(item)));
});

Deno.test("node proof: an offer names the socket that was reached", () => {
  const cases = [
    ["localhost:7001", "127.0.0.1", address, true],
    ["localhost:7001", "::1", address, false],
    ["127.0.0.2:7001", "127.0.0.2", address, false],
    ["db:7001", "10.0.0.1", "0.0.0.0:7001", true],
    ["db:17001", "10.0.0.1", "0.0.0.0:7001", false],
    ["localhost:7001", "127.0.0.1", "0.0.0.0:7001", true],
    ["localhost:7001", "::1", "0.0.0.0:7001", false],
    ["localhost:7001", "::1", "[::]:7001", true],
    ["localhost:7001", "127.0.0.1", "[::1]:7001", false],
    ["localhost:7001", "127.0.0.1", "127.0.0.1:8001", true],
    ["localhost:7001", "::1", "127.0.0.1:8001", false],
    ["gateway:9", "10.0.0.9", "10.0.0.1:7001", true],
  ] as const;
  for (const [dialled, ip, bound, isAnswered] of cases) {
    assertEquals(
      isOfferFor(newOffer(key, dialled, ip), bound, ["localhost:7001", "gateway:9"]),
      isAnswered,
      `${dialled} ${ip}`,
    );
  }
});

Deno.test("node proof: a handshake that is forwarded from another address proves nothing", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const { network, clock } = simulation.process("n1").start();
    const callers: Caller[] = [];
    await WireListener.listen(withNodeKey(network, key), address, {
      clusterName: "balsa",
      nodeId: "n1",
      clock,
      onClient: ({ caller }) => void callers.push(caller),
    });
    const routes = tunnelled(simulation.process("n2").start().network, { [address]: address, "127.0.0.1:9": address });
    const options = { hello: anonymousHello, clock, limits: wireLimits, timeoutMs: 1_000 };
    const demanding = withNodeKey(routes, { ...key, isDemanded: () => true });
    assertEquals((await dial(demanding, address, options)).kind, "connected");
    assertEquals((await dial(demanding, "127.0.0.1:9", options)).kind, "refused");
    assertEquals(callers.map(({ isProven }) => isProven), [true, false]);
  });
});

Deno.test("node key: a missing or short file is refused", () => {
  const nodeKey = newNodeKey();
  Deno.writeTextFileSync(nodeKey, "password\n");
  assertThrows(() => readNodeKey({ nodeKey }), NodeOptionsError, "fewer than 32 characters");
  assertThrows(() => readNodeKey({ nodeKey: `${nodeKey}.missing` }), NodeOptionsError, "a readable file");
  Deno.writeFileSync(nodeKey, new Uint8Array([...new TextEncoder().encode("start"), ...new Uint8Array(32).fill(0xfc)]));
  const advice = "Give the file that the other nodes use, or create one with: balsa node-key FILE";
  assertThrows(() => readNodeKey({ nodeKey }), NodeOptionsError, `${nodeKey} is not UTF-8 text. ${advice}`);
});

Deno.test("node proof: a node that advertises localhost is proven through a forwarder on both of its addresses", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const { network, clock } = simulation.process("n1").start();
    const names = { clusterName: "balsa", nodeId: "n1", aliases: () => ["localhost:9"] };
    await WireListener.listen(withNodeKey(network, key), address, { ...names, clock, onClient() {} });
    const routes = tunnelled(simulation.process("n2").start().network, { "localhost:9": address });
    const resolve = () => Promise.resolve({ ips: ["::1", "127.0.0.1"], problem: "" });
    for (const firstIp of [0, 1]) {
      const options = { hello: anonymousHello, clock, limits: wireLimits, timeoutMs: 1_000, firstIp };
      const { connection } = await dial(withNodeKey({ ...routes, resolve }, key), "localhost:9", options);
      assert(connection.hasProvenKey);
    }
  });
});
