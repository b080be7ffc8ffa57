/**
 * Reads the file of a node key; see `wire/node_proof.ts`.
 *
 * @module
 */
import { readFileSync, statSync } from "node:fs";
import process from "node:process";
import { shellWord } from "../common/errors/advice.ts";
import { codeOfReadError, mayBeKey, minKeyLength } from "../common/errors/secrets.ts";
import { decodeText, TextError } from "../common/encoding/text.ts";
import type { Network } from "../common/ports/network.ts";
import { type NodeKey, withNodeKey } from "../wire/node_proof.ts";
import { type NodeOptions, NodeOptionsError } from "./options.ts";
import type { Platform } from "./platform.ts";

type Randomized = Pick<Platform, "network" | "random">;

/** Returns the key with which a node proves itself; undefined if it has none, or uses TLS. */
export function readNodeKey({ nodeKey: path, tls }: Pick<NodeOptions, "nodeKey" | "tls">): string | undefined {
  if (path === undefined || tls !== undefined) return undefined;
  const fail = (problem: string): never => {
    throw new NodeOptionsError(
      `Cannot use \`nodeKey\`: ${problem}. Give the file that the other nodes use, or create one with: balsa node-key FILE`,
    );
  };
  let secret = "";
  try {
    secret = decodeText(readFileSync(path)).trim();
  } catch (error) {
    // The decoder's message may quote a part of the key.
    if (error instanceof TextError) fail(`${path} is not UTF-8 text`);
    const found = mayBeKey(path) ? "and not be the key itself" : `and ${path} is none`;
    fail(`it must name a readable file, ${found} (${codeOfReadError(error)})`);
  }
  // Whoever can connect gets an HMAC of known text, so the key must withstand guessing.
  return secret.length >= minKeyLength ? secret : fail(`${path} has fewer than ${minKeyLength} characters`);
}

/** Returns a warning if every user may read the key's file, or null. Some file systems cannot prevent that. */
export function exposureOfKey(path: string): string | null {
  const isExposed = process.platform !== "win32" && (statSync(path).mode & 0o004) !== 0;
  return isExposed ? `every user may read the node key, and so act as a node; run: chmod 600 ${shellWord(path)}` : null;
}

/** Returns a platform's source of nonces. Its `Random` may be predictable, so only a simulation draws from that. */
export function noncesOf({ network, random }: Randomized): NodeKey["newNonce"] {
  return () => network.isSimulated ? String(Math.floor(random.next() * 2 ** 52)) : crypto.randomUUID();
}

/** Returns the network of a tool that acts as a node. With a key, it talks only to nodes that prove the same key. */
export function networkOfTool(options: Pick<NodeOptions, "nodeKey" | "tls">, platform: Randomized): Network {
  const { network } = platform;
  const secret = readNodeKey(options);
  if (secret === undefined) return network;
  return withNodeKey(network, { secret, newNonce: noncesOf(platform), isDemanded: () => true });
}
