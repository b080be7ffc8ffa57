/**
 * The client with which operators manage a cluster's access tokens.
 *
 * @module
 */
import type { Shape } from "../../../common/encoding/shape.ts";
import { ShapeError } from "../../../common/encoding/fields.ts";
import { withPinnedPaths } from "../../../common/platform/paths.ts";
import { realClock } from "../../../common/ports/clock.ts";
import { CallError } from "./contracts/call_error.ts";
import { ServiceClient } from "./client.ts";
import {
  invalidCall,
  serviceCallCheck,
  type ServiceCallOptions,
  serviceClientCheck,
  type ServiceClientOptions,
} from "./contracts/options.ts";
import { secretAdvice, withSecret } from "./unconfirmed_token.ts";
import type { Protocol } from "../served_machine.ts";
import { newToken, type Token, type TokenCommand, tokenCommands, type TokensResult, tokensResult } from "../tokens.ts";
import { OptionsCheck, ttlSynonyms } from "../../../common/arguments.ts";
import { realNetwork } from "../../../common/platform/real_network.ts";
import { quote } from "../../../common/encoding/truncate.ts";

const nothing: Shape<never> = {
  write() {},
  read() {
    throw new ShapeError("tokens have no queries");
  },
};

/** Encodes token commands and their results. */
export const tokensProtocol: Protocol<TokenCommand, TokensResult, never, never> = {
  command: tokenCommands,
  result: tokensResult,
  query: nothing,
  answer: nothing,
};

/** Options of a {@link TokensClient}; all have defaults. */
export type TokensClientOptions = Partial<Omit<ServiceClientOptions, "sessions" | "explain">>;

/** The kind of the description of an access token. */
export const tokenKind: OptionsCheck<Token> = new OptionsCheck<Token>(
  invalidCall,
  { name: "string", read: "boolean", write: "boolean", admin: "boolean", prefix: "string" },
  {
    required: ["name"],
    synonyms: { ttlMs: ttlSynonyms },
    rejected: { ttlMs: "a token does not expire; remove it when it is no longer needed" },
  },
);

/**
 * Lists and changes the access tokens of a cluster. While a cluster has no tokens, every client that can connect has
 * full access. The first token must have the `admin` right. Once a token exists, every call must be authorized by a
 * token. Calls reject with a {@link CallError}.
 *
 * @example A key/value store with a read-only client
 * ```ts
 * import { Clerk, KvServer, TokensClient } from "@balsa/balsa";
 *
 * const dataDir = await Deno.makeTempDir();
 * await using server = await KvServer.start({ dataDir, listen: "127.0.0.1:0" });
 * const rights = { read: false, write: false, admin: false, prefix: null };
 *
 * await using first = new TokensClient([server.address]);
 * const token = await first.add({ ...rights, name: "ops", admin: true });
 * await using tokens = new TokensClient([server.address], { token });
 * const reader = await tokens.add({ ...rights, name: "reader", read: true, prefix: "public/" });
 *
 * await using clerk = new Clerk([server.address], { token: reader });
 * console.log(await clerk.get("public/color")); // ""
 * await clerk.put("public/color", "blue").catch((error) => console.log(error.code)); // forbidden
 * ```
 */
export class TokensClient implements AsyncDisposable {
  readonly #client: ServiceClient<TokenCommand, TokensResult, never, never>;
  readonly #addresses: readonly string[];
  readonly #options: TokensClientOptions;
  /** The clients that are trying a new secret. */
  readonly #probes = new Set<TokensClient>();
  #isClosed = false;

  /** `addresses` lists at least one node of the cluster, as `HOST:PORT`. The client connects at the first call. */
  constructor(addresses: readonly string[], options: TokensClientOptions = {}) {
    serviceClientCheck.assert("new TokensClient()", options);
    this.#options = withPinnedPaths({ ...options });
    this.#client = new ServiceClient(addresses, tokensProtocol, {
      ...options,
      network: options.network ?? realNetwork,
      sessions: false,
      sendsTokenCommands: true,
      isWrapped: true,
    });
    this.#addresses = [...addresses];
  }

  /**
   * Adds a token and returns the secret string that clients present. The cluster does not store that string, so it
   * cannot be retrieved later. If the call fails with the outcome "unknown", the token may be in force, and the error's
   * `secret` holds the string.
   */
  async add(token: Token, options: ServiceCallOptions = {}): Promise<string> {
    serviceCallCheck.assert("add()", options, { token: [token, tokenKind] });
    const attempt = `Cannot add the token ${quote(token.name)}`;
    // A caller without type checks may omit members. A forgotten prefix must not grant access to all keys.
    const { name, read = false, write = false, admin = false, prefix = null } = token;
    if (token.prefix === undefined && !admin) {
      throw new CallError(
        "notDone",
        "invalid",
        `${attempt}: \`prefix\` is missing; give a string, or null for all keys`,
      );
    }
    const created = newToken({ name, read, write, admin, prefix }, this.#addresses, this.#options.tls);
    if ("problem" in created) throw new CallError("notDone", "invalid", `${attempt}: ${created.problem}`);
    const { clock = realClock } = this.#options;
    const sinceMs = clock.monotonicMs();
    try {
      await this.#execute(attempt, created.command, options);
      return created.text;
    } catch (error) {
      if (!(error instanceof CallError) || error.outcome === "notDone") throw error;
      // If the reply is lost, a cluster's first token forbids the retry of the request that has added it.
      const { reason, message, cause } = error;
      if (reason === "forbidden" && await this.#isInForce(name, created.text, { sinceMs, ...options })) {
        return created.text;
      }
      throw withSecret(new CallError("unknown", reason, message + secretAdvice, { cause }), created.text);
    }
  }

  /**
   * Removes a token and returns the remaining tokens. The removed token loses its rights immediately, even on open
   * connections.
   */
  async remove(name: string, options: ServiceCallOptions = {}): Promise<readonly Token[]> {
    serviceCallCheck.assert("remove()", options, { name: [name, "string"] });
    return await this.#execute(`Cannot remove the token ${quote(name)}`, { kind: "remove", name }, options);
  }

  /** Returns the tokens in the order in which they were added. */
  async list(options: ServiceCallOptions = {}): Promise<readonly Token[]> {
    serviceCallCheck.assert("list()", options);
    return await this.#execute("Cannot list the tokens", { kind: "list" }, options);
  }

  /** Fails all pending calls and closes all connections. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    await Promise.all([this.#client, ...this.#probes].map((client) => client[Symbol.asyncDispose]()));
  }

  /** Returns true if a secret proves to work. Only one with the admin right can, and a first token has that right. */
  async #isInForce(name: string, secret: string, options: ServiceCallOptions): Promise<boolean> {
    if (this.#isClosed) return false;
    await using probe = new TokensClient(this.#addresses, { ...this.#options, token: secret });
    this.#probes.add(probe);
    const tokens = await probe.list(options).catch(() => []);
    this.#probes.delete(probe);
    // A cluster without tokens accepts any secret.
    return tokens.some((token) => token.name === name);
  }

  async #execute(attempt: string, command: TokenCommand, options: ServiceCallOptions): Promise<readonly Token[]> {
    try {
      return await this.#client.execute(command, options, ({ problem, tokens }, _command, isRepeated) => {
        const isGone = command.kind === "remove" && isRepeated && tokens.every(({ name }) => name !== command.name);
        if (problem === null || isGone) return tokens;
        throw new CallError("notDone", "invalid", problem);
      });
    } catch (error) {
      if (!(error instanceof CallError)) throw error;
      throw new CallError(error.outcome, error.reason, `${attempt}: ${error.message}`, { cause: error });
    }
  }
}
