/**
 * Holds a command that would make a store depend on the node key, until the leader has checked that all nodes have it
 * (`members/leader/node_key_checks.ts`).
 *
 * @module
 */
import { nodeKeySince } from "../../../core/version.ts";
import type { OpenedRaft } from "../../../server/open.ts";
import type { Refusal } from "../../../wire/reply.ts";
import { holdsTokenCommands, type SessionCommand, tokenCommandsIn } from "../protocol.ts";
import { TokenTable } from "../tokens.ts";
import type { TokenSource } from "./stored_tokens.ts";

/** A command adds the first token, or adds servers to a sharded store that has tokens. */
export interface TokenChange {
  readonly isFirst: boolean;
  /** The servers of other clusters that must have the key. */
  readonly partners: readonly string[];
}

/** How a service keeps and changes its tokens. */
export interface TokenKeeping<Command> extends TokenSource {
  /** Returns null for all other commands. */
  changeOf(command: SessionCommand<Command>): TokenChange | null;
}

/** The check of a {@link TokenChange}. Dispose of it when the command has an outcome. */
export interface NodeKeyCheck extends Disposable {
  /** Resolves to null if the command may be proposed. */
  readonly refusal: Promise<Refusal | null>;
}

/** Describes tokens that are changed by token commands. */
export function ownTokens<Command>(table: () => TokenTable): TokenKeeping<Command> {
  return {
    hasTokens: () => table().size > 0,
    mayChangeTokens: holdsTokenCommands,
    async hasTokensAfter(commands) {
      const copy = new TokenTable(table().tokens);
      for await (const batch of commands) for (const command of batch.flatMap(tokenCommandsIn)) copy.apply(command);
      return copy.size > 0;
    },
    changeOf(command) {
      // The table itself refuses a first token without the right `admin`.
      const adds = command.kind === "tokens" && command.commands.some((one) => one.kind === "add" && one.admin);
      return adds && table().size === 0 ? { isFirst: true, partners: [] } : null;
    },
  };
}

/** Starts the check of a change. Returns null if it needs none. */
export function startNodeKeyCheck(change: TokenChange, members: OpenedRaft["members"]): NodeKeyCheck | null {
  const { trust, options: { version } } = members;
  if (!trust.dependsOnKey || version < nodeKeySince) return null;
  const expected = trust.expectTokens();
  const check = async (): Promise<Refusal | null> => {
    const problem = trust.isAlone() ? null : await members.prepareTokens(change.partners, change.isFirst);
    return problem && { kind: problem.isUnreachable ? "unavailable" : "badRequest", message: problem.refused };
  };
  return { refusal: check(), [Symbol.dispose]: () => expected[Symbol.dispose]() };
}
