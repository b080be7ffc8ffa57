/**
 * Gives access to a replicated state from a process that is not a member, such as a web server in front of the cluster.
 *
 * The process holds a copy of the state; `state_copy.ts` lists the guarantees. A read fetches the latest changes from
 * the cluster, applies them to the copy, and runs on the copy. So a read needs no log entry, and transfers little data.
 *
 * @example A client of the bank in `replicate.ts`
 * ```ts
 * import { connect, replicate } from "@balsa/balsa";
 *
 * await using bank = await replicate({
 *   dataDir: await Deno.makeTempDir(),
 *   listen: "127.0.0.1:7001",
 *   state: () => ({ accounts: { ann: 10 } as Record<string, number> }),
 *   commands: { pay: ({ accounts }, name: string) => accounts[name] = (accounts[name] ?? 0) - 1 },
 * });
 *
 * // In another process, with `import type { bank } from "./bank.ts"`:
 * await using client = connect<typeof bank>(["127.0.0.1:7001"]);
 * await client.call.pay("ann");
 * console.log(await client.read(({ accounts }) => accounts.ann)); // 9
 * ```
 *
 * @module
 */
import { Follow } from "./feed/follow.ts";
import { jobsOf } from "./jobs/listing.ts";
import { objectProtocol } from "./program/object_protocol.ts";
import { callsOf } from "./program/calls.ts";
import type { Replicated } from "./replicate.ts";
import { StateCopy } from "./feed/state_copy.ts";
import { Viewers } from "./feed/viewers.ts";
import { realNetwork } from "../common/platform/real_network.ts";
import { realClock, realRandom } from "../common/ports/clock.ts";
import { ServiceClient } from "../rsm/service/client/client.ts";
import {
  readCheck,
  serviceClientKinds,
  type ServiceClientOptions,
  settingsOf,
} from "../rsm/service/client/contracts/options.ts";
import { closeRejection, OptionsCheck, platformNames } from "../common/arguments.ts";
import { traceMethods, type Tracer } from "../rsm/service/client/tracing.ts";

/** Options of {@link connect}. */
export type ConnectOptions =
  & Pick<ServiceClientOptions, "clusterName" | "tls" | "token" | "timeoutMs" | "onWaiting">
  & Partial<Pick<ServiceClientOptions, "network" | "clock" | "random">>
  & {
    /** Records an OpenTelemetry span for each call; see examples/frameworks/traced.mjs. */
    readonly tracer?: Tracer | undefined;
  };

const connectCheck = new OptionsCheck<ServiceClientOptions & ConnectOptions>(
  TypeError,
  { ...serviceClientKinds, tracer: "tracer" },
  { ignored: platformNames },
);

/**
 * A replicated state as seen from a process that is not a member. It has a node's calls, reads and jobs.
 * `close()` closes its connections and finishes its `follow()` iterators, as `await using` does.
 */
export type Connected<App> =
  & Pick<App, Extract<keyof App, "call" | "read" | "follow" | "jobs" | "close">>
  & AsyncDisposable;

/**
 * Connects to a replicated state. `addresses` lists at least one node of the cluster, as `HOST:PORT`. The connection is
 * opened on first use.
 *
 * The client of `connect` keeps a copy of the state, and each read fetches only the changes. It loads the whole state
 * at first, after a restore, and after missing 3 to 4 MiB of changes or about 50,000 entries. An
 * interrupted load resumes with the next read.
 */
export function connect<App extends { readonly call: unknown }>(
  addresses: readonly string[],
  options: ConnectOptions = {},
): Connected<App> {
  connectCheck.assert("connect()", options);
  const { network = realNetwork, clock = realClock, random = realRandom } = options;
  const settings = settingsOf({ ...options, network, clock, random });
  const client = new ServiceClient(addresses, objectProtocol, { ...settings, isWrapped: true });
  const copy = new StateCopy(client, settings);
  const viewers = new Viewers({
    clock,
    closed: copy.closed,
    catchUp: (signal) => copy.update({ signal }),
    read: (selector) => copy.read(selector),
    nextChange: (signal) => copy.nextChange(signal),
  });
  const close = async (): Promise<void> => {
    copy.close();
    await client[Symbol.asyncDispose]();
  };
  const connected: Connected<Replicated<unknown, unknown>> = {
    call: callsOf((call, callOptions) => client.execute(call, callOptions), options),
    read: async (selector, readOptions) => {
      readCheck.assert("read()", readOptions ?? {}, { selector: [selector, "function"] });
      if (readOptions?.consistency !== "stale" || !copy.hasState) await copy.update(readOptions);
      return copy.read(selector) as never;
    },
    follow: (selector, followOptions) => new Follow(viewers, selector, followOptions),
    jobs: jobsOf(client),
    close: (...given) => closeRejection(given) ?? close(),
    [Symbol.asyncDispose]: close,
  };
  return traceMethods(connected, ["read"], options) as unknown as Connected<App>;
}
