/**
 * The objects through which commands and reads see the Maps and Sets of the state.
 *
 * These *views* cannot be plain proxies: `isDeepStrictEqual` does not recognize a proxy as a Map, and would report any
 * two such proxies as equal. So a view is a real Map or Set with a proxy in its prototype chain. That proxy forwards
 * property accesses to the view's handler.
 *
 * @module
 */
import { proxyKey } from "./copy.ts";

/** The traps that a view forwards to. */
export interface ViewHandler {
  get(target: never, key: string | symbol, view: unknown): unknown;
  set(target: never, key: string | symbol): never;
}

let handlerOf: (view: unknown) => ViewHandler | undefined;

/** The constructor returns its argument as `this`, so a subclass adds its private field to that existing object. */
class Existing {
  constructor(object: object) {
    return object;
  }
}

class WithHandler extends Existing {
  readonly #handler: ViewHandler;

  constructor(view: object, handler: ViewHandler) {
    super(view);
    this.#handler = handler;
  }

  static {
    handlerOf = (view) => typeof view === "object" && view !== null && #handler in view ? view.#handler : undefined;
  }
}

class MapView extends Map<unknown, unknown> {}
class SetView extends Set<unknown> {}

/**
 * Puts a proxy behind `prototype` in the prototype chain. The proxy forwards property accesses to the view's handler.
 */
function forward(prototype: object, builtIn: object): void {
  Reflect.deleteProperty(prototype, "constructor");
  const proxy = new Proxy(Object.create(builtIn), {
    get(target, key, view) {
      const handler = handlerOf(view);
      if (handler === undefined) return key === proxyKey ? undefined : Reflect.get(target, key, view);
      return handler.get(target as never, key, view);
    },
    set: (target, key, _value, view) => handlerOf(view)?.set(target as never, key) ?? false,
  });
  Object.setPrototypeOf(prototype, proxy);
}
forward(MapView.prototype, Map.prototype);
forward(SetView.prototype, Set.prototype);

/** The prototypes of views. A method that is defined on them is called directly, not through the handler. */
export const viewPrototypes: readonly object[] = [MapView.prototype, SetView.prototype];

/**
 * Returns a view. Native code bypasses the handler and reads the view's own storage. If that storage were empty, native
 * code would mistake the view for an empty collection. So the storage holds one unique symbol. As a result, cloning the
 * view throws, and the view equals no other collection.
 */
export function createView(isMap: boolean, handler: ViewHandler): object {
  const view = isMap ? new MapView() : new SetView();
  const mark = Symbol("a part of the replicated state");
  if (isMap) Map.prototype.set.call(view, mark, mark);
  else Set.prototype.add.call(view, mark);
  return new WithHandler(view, handler);
}

/** Whether a built-in method has changed the view's own storage, as `Set.prototype.add.call(view, 1)` does. */
export function isBypassed(view: object): boolean {
  return Reflect.get(view instanceof MapView ? Map.prototype : Set.prototype, "size", view) !== 1;
}
