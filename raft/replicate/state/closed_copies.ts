/**
 * When a command reads a Date or a similar value from the state, it gets a copy. The copy is written back when the
 * command finishes. A later change to a copy, for example from a `setTimeout` callback, would never reach the state. So
 * this module *closes* the copies: they stay readable, but changing them throws. Writes to a Uint8Array cannot be
 * intercepted.
 *
 * @module
 */
import { pathOf, type Place, rewordedError, type StateError } from "./copy.ts";
import { replicatedMessages } from "./replicated_messages.ts";

const places = new WeakMap<object, Place>();

/** Returns the error for a change to `place` after its command or read has finished. */
export function lateChange(place: Place): StateError {
  return rewordedError(
    replicatedMessages.ended,
    `Cannot change ${pathOf(place)} after its command or read has ended: schedule a command with context.after`,
  );
}

function closedPrototype(prototype: object, mutators: RegExp): object {
  const closed = Object.create(prototype);
  function value(this: object): never {
    throw lateChange(places.get(this) ?? { parent: "the state", depth: 1 });
  }
  for (const name of Object.getOwnPropertyNames(prototype)) {
    if (mutators.test(name)) Object.defineProperty(closed, name, { value, writable: true, configurable: true });
  }
  return closed;
}

const closedPrototypes = new Map<object, object>([
  [Date.prototype, closedPrototype(Date.prototype, /^set/)],
  [Map.prototype, closedPrototype(Map.prototype, /^(set|delete|clear|getOrInsert)/)],
  [Set.prototype, closedPrototype(Set.prototype, /^(add|delete|clear)$/)],
]);

/** Replaces the mutating methods of a Date, a Map or a Set with functions that throw. Ignores other objects. */
export function closeCopy(copy: object, place: Place): void {
  const closed = closedPrototypes.get(Object.getPrototypeOf(copy));
  if (closed !== undefined && Reflect.setPrototypeOf(copy, closed)) places.set(copy, place);
}
