/**
 * Refusals that a client must recognize, although servers send them without a code of their own. Released servers and
 * clients rely on these strings, so they are part of the protocol. A new refusal gets a code instead.
 *
 * @module
 */

/** Never reword these; `tests/releases/replicated_messages_test.ts` pins them. */
export const wireMessages = {
  unknownKind: (name: string): string => `this ${name} is unknown, or has the wrong number of fields`,
  unknownToken: "this cluster does not know the client's token; it may have been removed",
} as const;
