/**
 * The reasons for refusing a token command. They are results of log entries, and replicas compare digests of results, so
 * a node with other wording would diverge during a rolling upgrade.
 *
 * @module
 */

/** Never reword these; `tests/releases/replicated_messages_test.ts` pins them. */
export const replicatedMessages = {
  invalidName: "its name must be 1 to 64 letters, digits, - and _",
  noRights: "it has no rights; give it read, write or admin, or several of them",
  emptyPrefix: "its prefix is empty; leave it out for all keys",
  adminWithPrefix: "admin is about the whole cluster; leave the prefix out, or admin",
  invalidHash: "its hash must be a SHA-256 in 64 hexadecimal digits",
  firstIsNotAdmin: "the first token must have the right admin: without one, no further token could be made",
  nameTaken: (name: string): string => `there is a token ${name} already; remove it first, or take another name`,
  tooManyTokens: (limit: number): string => `there are ${limit} tokens already; remove one first`,
  noSuchToken: (name: string): string => `there is no token ${name}`,
  lastAdmin: (name: string): string =>
    `${name} is the last token with the right admin; remove the others first, or make another one`,
} as const;
