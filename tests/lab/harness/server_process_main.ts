/**
 * The main program of a server that runs in a separate process, so that it can be killed with SIGKILL. The program's
 * argument is a `ServerSettings` object in JSON.
 *
 * @module
 */
import { realPlatform } from "../../../raft/server/open.ts";
import { realClock } from "../../../raft/common/ports/clock.ts";
import { CounterServer } from "./counter_server.ts";
import { KvLocal } from "./kv_server.ts";
import { LabServer, withoutPinnedEntries } from "./raft_server.ts";
import {
  linesOf,
  type ServerEvent,
  type ServerMetrics,
  type ServerRequest,
  type ServerSettings,
} from "./server_protocol.ts";
import type { ServerHost } from "./world.ts";

/** Sends an event to the harness. The write blocks, so that the server cannot run far ahead of the harness. */
function emit(event: ServerEvent): void {
  const bytes = new TextEncoder().encode(`${JSON.stringify(event)}\n`);
  for (let written = 0; written < bytes.length;) written += Deno.stdout.writeSync(bytes.subarray(written));
}

/** Returns the environment (clock, platform, addresses and data directory) for the one server in this process. */
function hostOf({ listen, addresses, dataDir }: ServerSettings): ServerHost {
  return {
    clock: realClock,
    fail: (error) =>
      emit({ kind: "failed", message: error instanceof Error ? error.stack ?? error.message : `${error}` }),
    boot: () => realPlatform,
    crash: (_name, stop) => stop(),
    listenAddress: () => listen,
    addressesFor: () => addresses,
    dataDir: () => dataDir,
  };
}

/** A server of any kind. */
interface Served {
  /** Handles the requests that are specific to this kind of server. */
  handle(request: ServerRequest): Promise<unknown>;
  /** Returns the current metrics. */
  metrics(): ServerMetrics;
}

async function boot(settings: ServerSettings): Promise<Served> {
  const { name, maxRaftState, takesSnapshots } = settings;
  const world = hostOf(settings);
  const onState = (state: { readonly term: number; readonly isLeader: boolean }): void =>
    emit({ kind: "state", ...state });
  const noReply = (): Promise<null> => Promise.resolve(null);
  switch (settings.kind) {
    case "raft": {
      const agreed = {
        apply: (_server: string, { index, term }: { index: number; term: number }, value: string | null) =>
          emit({ kind: "applied", index, term, value }),
        restore: (_server: string, { index, term }: { index: number; term: number }, commands: readonly string[]) =>
          emit({ kind: "restored", index, term, commands }),
      };
      withoutPinnedEntries();
      const server = await LabServer.boot({ world, name, agreed, takesSnapshots, onState });
      return {
        handle: (request) => request.kind === "start" ? server.start(request.command) : noReply(),
        metrics: () => ({ raftStateBytes: server.raftStateBytes, snapshotBytes: 0, snapshotIndex: 0 }),
      };
    }
    case "counter": {
      const onTotal = (total: number): void => emit({ kind: "total", total });
      const server = await CounterServer.boot({ world, name, maxRaftState, onTotal, onState });
      return {
        handle: async (request) => {
          if (request.kind === "submit") return await server.submit(request.command);
          return request.kind === "shutDown" ? await server.shutDown() : null;
        },
        metrics: () => ({
          raftStateBytes: server.raftStateBytes,
          snapshotBytes: 0,
          snapshotIndex: server.snapshotIndex,
        }),
      };
    }
    case "kv": {
      const server = await KvLocal.boot({ world, name, maxRaftState, onState });
      return {
        handle: noReply,
        metrics: () => {
          const { raftStateBytes, snapshotBytes } = server;
          return { raftStateBytes, snapshotBytes, snapshotIndex: 0 };
        },
      };
    }
  }
}

const settings: ServerSettings = JSON.parse(Deno.args[0] ?? "null");
const served = await boot(settings);
emit({ kind: "ready" });
for await (const line of linesOf(Deno.stdin.readable)) {
  const request: ServerRequest = JSON.parse(line);
  const { call } = request;
  if (request.kind === "refresh") emit({ kind: "reply", call, value: served.metrics() });
  else void served.handle(request).then((value = null) => emit({ kind: "reply", call, value }));
}
// The end of stdin means that the harness has exited.
Deno.exit(0);
