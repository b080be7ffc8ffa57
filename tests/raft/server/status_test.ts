import { assertEquals, assertThrows } from "@std/assert";
import { type CborValue, decodeCbor, encodeCbor } from "../../../raft/common/encoding/cbor.ts";
import { ShapeError } from "../../../raft/common/encoding/fields.ts";
import { MemoryPlatform } from "../../../mod.ts";
import { servePort } from "../../../raft/server/open.ts";
import {
  askStatus,
  type ServiceStatus,
  statusFromCbor,
  statusRequest,
  statusToCbor,
} from "../../../raft/server/status.ts";
import { doneToCbor } from "../../../raft/wire/reply.ts";
import { readAnyBody } from "../../../raft/wire/rpc.ts";

const status: ServiceStatus = {
  id: "n1",
  memberId: "n1#k3x9",
  clusterId: "q7w2",
  clusterName: "balsa",
  state: "running",
  waiting: "",
  version: 4,
  clusterVersion: 3,
  role: "leader",
  term: 3,
  leader: "n1",
  commitIndex: 10,
  lastApplied: 9,
  agreedIndex: 8,
  logBytes: 512,
  snapshotIndex: 4,
  snapshotBytes: 100,
  sessions: 1,
  calls: 7,
  connections: 2,
  maxConnections: 9,
  syncMs: 0.25,
  syncP50Ms: 0.2,
  syncP99Ms: 0.5,
  syncMaxMs: 3,
  isDiskFull: true,
  notReady: "the disk hangs",
  concerns: ["a", "b"],
  figures: { keys: 2, hash: "00112233aabbccdd" },
  peers: [
    { id: "n2", address: "10.0.0.2:7000", connected: true },
    { id: "n3", address: "10.0.0.3:7000", connected: false },
  ],
};

type Members = { readonly [name: string]: CborValue };
const members = decodeCbor(encodeCbor(statusToCbor(status))) as Members;

Deno.test("status: round-trips, even without a leader or with properties from a later version", () => {
  assertEquals({ ...statusFromCbor(members), figures: { ...statusFromCbor(members).figures } }, status);
  assertEquals(statusFromCbor({ ...members, leader: null }).leader, null);
  assertEquals(statusFromCbor({ ...members, mood: ["fine"] }), statusFromCbor(members));
});

Deno.test("status: a node of an earlier version may omit everything except its id", () => {
  const { id, leader, peers, syncMs, figures } = statusFromCbor({ id: "n1" });
  assertEquals([id, leader, peers, syncMs, figures], ["n1", null, [], 0, {}]);
});

Deno.test("status: a value of the wrong shape is rejected", () => {
  for (const wrong of [null, [], "n1", {}, { id: 1 }, new Uint8Array()]) {
    assertThrows(() => statusFromCbor(wrong), ShapeError, "a status must be a map with an id");
  }
  for (const name of Object.keys(members).filter((name) => !["leader", "figures"].includes(name))) {
    assertThrows(() => statusFromCbor({ ...members, [name]: [true] }), ShapeError, "must be", name);
  }
});

Deno.test("status: is requested after the barrier, if there is one", async () => {
  const platform = new MemoryPlatform();
  const requests: CborValue[] = [];
  await using port = await servePort({
    id: "n1",
    listen: "127.0.0.1:1",
    platform,
    clusterName: "balsa",
    clusterId: "q7w2",
  }, {
    readRequest: readAnyBody,
    onRequest(request, respond) {
      requests.push(request);
      respond(doneToCbor(statusToCbor(status)));
    },
  });
  const { network, clock } = platform;
  const options = { network, clock, clusterName: "", timeoutMs: 60_000, signal: new AbortController().signal };
  await askStatus(port.address, options);
  await askStatus(port.address, { ...options, barrier: ["barrier"] });
  assertEquals(requests, [statusRequest, ["barrier"], statusRequest]);
});
