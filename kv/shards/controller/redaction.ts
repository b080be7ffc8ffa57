/**
 * Hides the hashes of access tokens in what the controller answers. Every client reads configurations, but whoever has
 * a hash can get the token from a proof of it; see `raft/wire/token_proof.ts`.
 *
 * @module
 */
import type { KvAnswer } from "../../operations/answers.ts";
import type { KvQuery } from "../../operations/queries.ts";
import type { ShardConfiguration } from "../config.ts";
import { configurationFromCbor } from "../config_codec.ts";
import { answerFrom, answerOf, answerPrefix, putOf } from "./configurations.ts";
import { decodeCbor } from "../../../raft/common/encoding/cbor.ts";

const hiddenHash = "0".repeat(64);

/** Returns an answer of the controller without hashes. Its binary values are configurations and groups' answers. */
export function redact(query: KvQuery, answer: KvAnswer): KvAnswer {
  if (query.kind !== "get" || "kind" in answer || typeof answer.value === "string") return answer;
  const { value, version } = answer;
  if (!query.key.startsWith(answerPrefix)) {
    return { value: putOf(withoutHashes(configurationFromCbor(decodeCbor(value)))).value, version };
  }
  const reported = answerFrom(value);
  const configuration = reported.configuration && withoutHashes(reported.configuration);
  const group = Number(query.key.slice(answerPrefix.length));
  return { value: answerOf(group, { ...reported, configuration }).value, version };
}

/** Whether a configuration stems from a redacted answer. Storing it would invalidate all tokens. */
export function isRedacted({ tokens }: ShardConfiguration): boolean {
  return tokens.some(({ hash }) => hash === hiddenHash);
}

function withoutHashes(configuration: ShardConfiguration): ShardConfiguration {
  return { ...configuration, tokens: configuration.tokens.map((token) => ({ ...token, hash: hiddenHash })) };
}
