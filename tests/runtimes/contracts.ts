/**
 * Runs the test suites that do not depend on Deno, on whichever runtime executes this module. They cover the file
 * system, network and storage contracts, state machines, tokens, HTTP, and a cluster with certificates. See
 * `cluster.ts` for the arguments.
 *
 * @module
 */
import * as fs from "node:fs";
import process from "node:process";
import { realPlatform } from "../../raft/server/open.ts";
import { realClock } from "../../raft/common/ports/clock.ts";
import { RealFileSystem } from "../../raft/common/platform/real_file_system.ts";
import { FileStorage } from "../../raft/storage/file_storage.ts";
import { fileSystemContract } from "../raft/common/ports/file_system_contract.ts";
import { networkContract } from "../raft/common/ports/network_contract.ts";
import { owner } from "../raft/storage/samples.ts";
import { storageContract } from "../raft/storage/storage_contract.ts";
import { until } from "../support/until.ts";
import "../kv/machine/machine_test.ts";
import "../kv/operations/queries_test.ts";
import "../raft/server/health_test.ts";
import "../raft/common/monitoring/cached_test.ts";
import "../raft/common/monitoring/http_test.ts";
import "../raft/common/platform/host_names_test.ts";
import "../raft/common/platform/lock_file_test.ts";
import "../raft/replicate/state/plain_state_test.ts";
import "../raft/rsm/service/tokens_test.ts";
import "./batching.ts";
import "./cluster.ts";
import "./event_streams.ts";
import { runTests } from "./register.ts";

/** Returns an empty directory that is removed on disposal. */
function temporary(): { readonly directory: string } & AsyncDisposable {
  const directory = fs.mkdtempSync("contract-");
  return { directory, [Symbol.asyncDispose]: () => fs.promises.rm(directory, { recursive: true }) };
}

fileSystemContract("files", () => {
  const place = temporary();
  const [fileSystem, second] = [new RealFileSystem(place.directory), new RealFileSystem(place.directory)];
  return Promise.resolve({ ...place, fileSystem, second });
});

storageContract("storage", () => {
  const place = temporary();
  return Promise.resolve({
    ...place,
    durable: true,
    open: () => FileStorage.open({ ...owner, fileSystem: new RealFileSystem(place.directory), clock: realClock }),
  });
});

networkContract("network", () => ({
  network: realPlatform.network,
  listenAddress: "127.0.0.1:0",
  deadAddress: "127.0.0.1:1",
  until,
  [Symbol.asyncDispose]: () => Promise.resolve(),
}));

// These tests compare with V8's serialization format, which Bun does not use.
if (process.versions["bun"] === undefined) {
  await import("../kv/connect/handler_test.ts");
  await import("../kv/state/open_kv/mutations_test.ts");
  await import("../kv/state/open_kv/table_test.ts");
}

const { count, failures } = await runTests();
for (const failure of failures) console.error(failure);
console.log(`${count - failures.length} of ${count} passed`);
process.exit(failures.length > 0 ? 1 : 0);
