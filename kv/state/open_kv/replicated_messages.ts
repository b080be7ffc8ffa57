/**
 * The reasons for rejecting a write to the Deno KV table. Replicas compare digests of results, so a node with other
 * wording would diverge during a rolling upgrade.
 *
 * @module
 */

/** Never reword these; `tests/releases/replicated_messages_test.ts` pins them. */
export const replicatedMessages = {
  tableFull: "The database is full: delete keys first.",
  invalidMutation: "Invalid mutation kind or arguments.",
  operandNotU64: (name: string): string => `Failed to perform '${name}' mutation on a non-U64 operand`,
  valueNotU64: (name: string): string => `Failed to perform '${name}' mutation on a non-U64 value in the database`,
  invalidSumParameters: "Some of the parameters are not valid V8 values",
  sumLimitTypes: "Min/max parameters have different types than the operand",
  sumTypes: (stored: string, added: string): string => `Cannot sum ${stored} with ${added}`,
  notANumber: "unsupported value type",
  sumOutOfRange: "The result of a Sum operation would exceed its range limit",
} as const;
