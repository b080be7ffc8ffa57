/**
 * Where a group finds its access tokens: in the configuration that it has applied last.
 *
 * @module
 */
import { groupCommandCodec, mayConfigure } from "../commands.ts";
import { serversOfStore, type ShardConfiguration } from "../config.ts";
import type { TokenSource } from "../../../raft/rsm/service/server/token_keeping.ts";

/** `applied` returns null until the group has a configuration. */
export function groupTokens(applied: () => ShardConfiguration | null, controllers: readonly string[]): TokenSource {
  return {
    hasTokens() {
      const configuration = applied();
      return configuration && configuration.tokens.length > 0;
    },
    partners: () => [...controllers, ...serversOfStore(applied())],
    mayChangeTokens: mayConfigure,
    async hasTokensAfter(commands) {
      let latest = applied();
      for await (const batch of commands) {
        for (const entry of batch) {
          const command = groupCommandCodec.decode(entry);
          if (command.kind !== "configure") continue;
          if (command.configuration.number > (latest?.number ?? -1)) latest = command.configuration;
        }
      }
      return latest !== null && latest.tokens.length > 0;
    },
  };
}
