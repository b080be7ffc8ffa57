/**
 * Lets a client without TLS prove that it has an access token, without sending it. This is the client's proof of SCRAM
 * (RFC 5802), for which a node needs only the hash that it stores.
 *
 * ```text
 * client   hello        with `dialled`, the address that the client has reached, and without `token`
 * node     helloReply   with a `nonce`, if it accepts the connection
 * client   proof        [name, masked]; requests may follow at once, so the proof costs no round trip
 * ```
 *
 * For the token `NAME.SECRET`, `masked` is a byte string: the UTF-8 of the secret, XOR a mask. Bytes 32 N to 32 N + 31
 * of the mask are the HMAC-SHA256 of the JSON array `[N, nonce, dialled, clusterName]`, without spaces, and with the
 * hello's `clusterName`. Its key is the 32 bytes of the secret's SHA-256. The node removes the mask, and checks that the
 * result has that hash. A wrong proof counts as an unknown token.
 *
 * Invariants:
 * - **A proof is valid for one connection**, because a node never repeats a nonce.
 * - **A process on a member's port cannot pass the handshake on**, because the other members refuse that address; see
 *   `members/shared/dialled_check.ts`.
 * - **The hash removes the mask**, so only nodes and callers with the `admin` right may read it.
 * - **A client never falls back to sending the token.** A node still accepts one that is sent.
 *
 * The node proves nothing in return, because it may not know the token yet, and the cluster may have no tokens. So only
 * TLS keeps a process from posing as a node; `docs/security.md` says what such a process can do.
 *
 * @module
 */
import { CborWriter } from "../common/encoding/cbor_writer.ts";
import { bytes, decode, struct, text } from "../common/encoding/layout.ts";
import { hmacSha256, sha256 } from "../common/encoding/sha256.ts";
import { splitToken } from "../common/encoding/token_text.ts";
import { finishFrame, startFrame } from "./frame.ts";

/** What ties a proof to one connection. */
export interface ProofBinding {
  /** From the helloReply. */
  readonly nonce: string;
  /** From the hello. */
  readonly dialled: string;
  /** From the hello. */
  readonly clusterName: string;
}

/** A client's proof of an access token. */
export interface TokenProof {
  /** The token's name. */
  readonly name: string;
  /** Returns the SHA-256 of what the proof holds, if its token has this hash. The two are equal if the proof is right. */
  readonly hashGiven: (hash: Uint8Array) => Uint8Array;
}

const proofLayout = struct({ name: text, masked: bytes });

const encoder = new TextEncoder();

/** Returns the frame that proves a token. */
export function encodeTokenProof(token: string, binding: ProofBinding): Uint8Array {
  const { name, secret } = splitToken(token);
  const writer = new CborWriter();
  startFrame(writer);
  proofLayout.write(writer, { name, masked: withMask(secret, sha256(secret), binding) });
  return finishFrame(writer);
}

/** Decodes the item of a proof's frame. Throws a `CborError` if it is anything else. */
export function decodeTokenProof(item: Uint8Array, binding: ProofBinding): TokenProof {
  const { name, masked } = decode(proofLayout, item.slice());
  return { name, hashGiven: (hash) => sha256(withMask(masked, hash, binding)) };
}

/** Applies the mask, or removes it. */
function withMask(input: Uint8Array, hash: Uint8Array, { nonce, dialled, clusterName }: ProofBinding): Uint8Array {
  const output = input.slice();
  for (let block = 0, at = 0; at < output.length; block++) {
    const mask = hmacSha256(hash, encoder.encode(JSON.stringify([block, nonce, dialled, clusterName])));
    const end = Math.min(output.length, at + mask.length);
    for (; at < end; at++) output[at] = (output[at] as number) ^ (mask[at % mask.length] as number);
  }
  return output;
}
