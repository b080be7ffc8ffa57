/**
 * Connects to a host by name: resolves the name, and tries its IP addresses.
 *
 * With `--allow-net=NAME`, Deno permits a connection to the name but not to its IP addresses. The connection must then
 * be opened by name, so the runtime makes its own DNS lookup each time. That lookup occupies a thread, and aborting the
 * connection attempt does not end it. If DNS is slow, repeated dials (calls of `connect`) would use up the thread pool.
 *
 * To prevent that, all dials by name to one `HOST:PORT` wait for a single *shared attempt* to connect. The shared
 * attempt continues when a dial times out, so a later dial can still receive the resulting socket. A dial makes its own
 * attempt only if DNS has just answered promptly.
 *
 * @module
 */
import type { Clock } from "../ports/clock.ts";
import {
  AddressError,
  connectError,
  ConnectionRefusedError,
  formatAddress,
  isIpAddress,
  type NetworkConnectOptions,
  parseAddress,
  type Resolution,
  type Socket,
} from "../ports/network.ts";
import { addressStaggerMs, discardSocket, race, socketOrError } from "./race.ts";
import { describeLookupError, type Resolver } from "./resolver.ts";
import { isError } from "../errors/errors.ts";

const portlessAdvice =
  "a node without `listen` has no port; use server.clerk() or server.saveBackup(), or restart it with `listen`";

/**
 * Timeout of a shared attempt, in milliseconds. It is long enough for a lookup to wait for two dead name servers and
 * then get an answer from a third.
 */
const sharedTimeoutMs = 15_000;

/** Options of a {@link HostConnector}. */
interface HostConnectorOptions {
  /** The resolver of the process. */
  readonly resolver: Resolver;
  /** The clock for timeouts. */
  readonly clock: Clock;
  /** Opens a TCP connection. Rejects with the runtime's error, and promptly if `signal` is aborted. */
  readonly open: (hostname: string, port: number, signal?: AbortSignal) => Promise<Socket>;
  /** Whether the process may reach `HOST` or `HOST:PORT`. */
  readonly isPermitted: (host: string) => boolean;
}

/** The `resolve` and `connect` methods of a real network. */
export class HostConnector {
  readonly #options: HostConnectorOptions;
  /** The dials that wait for the shared attempt at each address, oldest first. */
  readonly #waiting = new Map<string, Set<(result: Socket | Error) => void>>();

  constructor(options: HostConnectorOptions) {
    this.#options = options;
  }

  /** See `Network.resolve`. */
  async resolve(address: string, { signal }: NetworkConnectOptions = {}): Promise<Resolution> {
    const { resolver, isPermitted } = this.#options;
    const { hostname, port } = parseAddress(address);
    if (isIpAddress(hostname)) return { ips: [hostname], problem: "" };
    if (!isPermitted(hostname) || !isPermitted(address)) {
      return { ips: [], problem: `the attempt includes a DNS lookup of ${hostname}` };
    }
    const { ips, problem } = await resolver.resolve(hostname, signal).catch((error) => {
      signal?.throwIfAborted();
      throw connectError(address, error);
    });
    const permitted = ips.filter((ip) => isPermitted(formatAddress({ hostname: ip, port })));
    // Deno may permit only some of the IP addresses, and the host may be listening on a forbidden one. Connecting by
    // name can reach all of them. So in that case, if DNS works, return no addresses. The caller then connects by name.
    const isComplete = permitted.length === ips.length;
    if (problem === "") return { ips: isComplete ? ips : [], problem };
    const remedy = permitted.length > 0
      ? `tried its last known address, ${permitted.join(" and ")}`
      : `add ${ips.join(" and ")} to --allow-net to connect without DNS`;
    return { ips: permitted, problem: `${problem}; ${remedy}` };
  }

  /** See `Network.connect`. */
  async connect(address: string, options: NetworkConnectOptions = {}): Promise<Socket> {
    const { signal, ip } = options;
    const { hostname, port } = parseAddress(address);
    if (port === 0) throw new AddressError(`Cannot connect to ${address}: ${portlessAdvice}`);
    signal?.throwIfAborted();
    if (ip !== undefined || isIpAddress(hostname)) return await this.#open(address, ip ?? hostname, signal);
    const { ips, problem } = await this.resolve(address, options);
    if (ips.length === 0) {
      return await (problem === "" ? this.#open(address, hostname, signal) : this.#share(address, signal));
    }
    const results = await race<Socket | Error>(
      ips.map((ip) => (signal) => socketOrError(this.#open(address, ip, signal))),
      {
        clock: this.#options.clock,
        staggerMs: addressStaggerMs,
        signal,
        wins: (result) => !isError(result),
        discard: discardSocket,
      },
    );
    for (const result of results) if (!isError(result)) return result;
    signal?.throwIfAborted();
    // Prefer "connection refused", which is the most informative error. The other addresses may have failed only
    // because this machine cannot use their IP version.
    throw results.find((error) => error instanceof ConnectionRefusedError) ?? results[0];
  }

  async #open(address: string, host: string, signal: AbortSignal | undefined): Promise<Socket> {
    try {
      signal?.throwIfAborted();
      return await this.#options.open(host, parseAddress(address).port, signal);
    } catch (error) {
      signal?.throwIfAborted();
      // Deno gives this error no code.
      const isLookup = isError(error) && /failed to lookup|getaddrinfo/.test(error.message);
      throw connectError(address, isLookup ? new Error(describeLookupError(host, error)) : error);
    }
  }

  #share(address: string, signal: AbortSignal | undefined): Promise<Socket> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const waiters = this.#waiting.get(address) ?? new Set();
      const finish = (result: Socket | Error): void => {
        waiters.delete(finish);
        signal?.removeEventListener("abort", onAbort);
        if (isError(result)) reject(result);
        else resolve(result);
      };
      const onAbort = (): void => {
        waiters.delete(finish);
        reject(signal?.reason);
      };
      waiters.add(finish);
      signal?.addEventListener("abort", onAbort, { once: true });
      if (this.#waiting.has(address)) return;
      this.#waiting.set(address, waiters);
      this.#options.resolver.schedule(() => this.#serve(address, waiters));
    });
  }

  /**
   * Makes one attempt. On success, the oldest waiting dial gets the socket. On failure, all waiting dials get the
   * error.
   */
  async #serve(address: string, waiters: ReadonlySet<(result: Socket | Error) => void>): Promise<void> {
    const { clock, resolver } = this.#options;
    if (waiters.size > 0) {
      const attempt = new AbortController();
      const timer = clock.after(sharedTimeoutMs, () => {
        attempt.abort(connectError(address, `no answer from DNS or from the host within ${sharedTimeoutMs} ms`));
      });
      const result = await socketOrError(this.#open(address, parseAddress(address).hostname, attempt.signal));
      timer.cancel();
      const [oldest = discardSocket] = waiters;
      for (const finish of isError(result) ? [...waiters] : [oldest]) finish(result);
    }
    if (waiters.size > 0) resolver.schedule(() => this.#serve(address, waiters));
    else this.#waiting.delete(address);
  }
}
