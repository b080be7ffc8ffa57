/**
 * The records of the part "collections", and their indexes.
 *
 * @module
 */
import { typed } from "../../../kv/collections/mod.ts";

export type User = { email: string; team: string; createdAt: number; bio: string };

export const teams = 100;
export const pageRecords = 20;

export const declaration = {
  schema: typed<User>(),
  unique: { email: ["email"] },
  indexes: { byTeam: ["team", "createdAt"] },
} as const;

export const emailOf = (n: number): string => `user${n}@example.com`;
export const teamOf = (n: number): string => `team${n % teams}`;
export const below = (limit: number): number => Math.floor(Math.random() * limit);

/** Returns about 200 bytes of JSON. */
export function userOf(n: number): User {
  return { email: emailOf(n), team: teamOf(n), createdAt: n, bio: "x".repeat(100) };
}

export function* usersBelow(count: number): Generator<User> {
  for (let n = 0; n < count; n++) yield userOf(n);
}

export function expect(isRight: boolean): void {
  if (!isRight) throw new Error("Cannot go on: a store has returned a wrong result");
}
