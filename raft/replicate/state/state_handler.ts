/**
 * Commands and reads access the objects of the state through proxies (see `proxies.ts`). This module has the base class
 * of the proxy handlers.
 *
 * @module
 */
import { pathOf, type Place, type ProxyInfo, rewordedError, StateError } from "./copy.ts";
import type { Transaction } from "./transaction.ts";
import { replicatedMessages } from "./replicated_messages.ts";

/** The base of all proxy handlers. It rejects the operations that are forbidden on all state objects. */
export abstract class StateHandler<Target extends object> implements ProxyInfo {
  /** The command or read that the proxy belongs to. */
  readonly view: Transaction;
  /** The underlying object in the state. */
  readonly target: Target;
  /**
   * The object's path in the state. For an array item, the path has the index at which the command first accessed the
   * item, even if the item has moved since.
   */
  readonly place: Place;

  constructor(view: Transaction, target: Target, place: Place) {
    this.view = view;
    this.target = target;
    this.place = place;
  }

  /**
   * Rejects `Object.defineProperty`, because a getter or a non-enumerable property would be missing from the next
   * snapshot.
   */
  defineProperty(_target: object, key: string | symbol): never {
    throw new StateError(replicatedMessages.defineProperty(this.path, String(key)));
  }

  /** Handles `Object.freeze`, `seal` and `preventExtensions`. */
  preventExtensions(): never {
    const released = replicatedMessages.freeze(this.path);
    throw rewordedError(released, `${released}. With immer, call setAutoFreeze(false) once`);
  }

  /** Handles `Object.getPrototypeOf` and `instanceof`. */
  getPrototypeOf(): object | null {
    return Reflect.getPrototypeOf(this.target) ?? Object.prototype;
  }

  /** Handles `Object.setPrototypeOf`. */
  setPrototypeOf(): never {
    throw rewordedError(
      replicatedMessages.setPrototype(this.path),
      `Cannot set the prototype of ${this.path}: the state holds only plain objects`,
    );
  }

  /** The path of this part of the state, for errors. */
  protected get path(): string {
    return pathOf(this.place);
  }
}
