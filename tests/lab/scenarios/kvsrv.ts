/**
 * Lab 2 of MIT 6.5840 ("the course"), 2024: the key/value store on a single server. Balsa's single server is a cluster
 * of one.
 *
 * In the course an append returns the previous value. Here an append returns nothing, so its effect is verified by the
 * reads between appends. Each read must return the value that the client expects. The memory tests are in `memory.ts`.
 *
 * @module
 */
import type { LabCase } from "../harness/lab_test_case.ts";
import { genericCase } from "./kvraft_generic.ts";
import { unreliableOneKeyCase } from "./one_key.ts";

/**
 * These latencies allow many calls per second, but fewer than the 10,000 per second that the course's Go tests make
 * without a real network.
 */
const oneClient = { peers: 1, clientsMs: 1_000, latency: { minMs: 0.1, maxMs: 0.6 } };
const fiveClients = { ...oneClient, clients: 5, latency: { minMs: 0.5, maxMs: 3 } };

/** The tests of the suite, in the course's order. */
export const kvsrvCases: readonly LabCase[] = [
  genericCase("TestBasic2", oneClient, "kvsrv"),
  genericCase("TestConcurrent2", fiveClients, "kvsrv"),
  genericCase("TestUnreliable2", { ...fiveClients, isUnreliable: true }, "kvsrv"),
  unreliableOneKeyCase("kvsrv", "TestUnreliableOneKey2", 1),
];
