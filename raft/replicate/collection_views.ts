/**
 * The objects through which commands and reads see the Maps and Sets of the state.
 *
 * A proxy is not a Map for `isDeepStrictEqual`, which would then call any two of them equal. So a view is a real Map or
 * Set whose prototype is a proxy, which forwards to the view's handler.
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

/** Returns its argument, so that a subclass adds its private field to an existing object. */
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

/** Makes the instances of `prototype` get their properties from their handlers. */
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

/** The prototypes of views, for methods that are independent of the handler. */
export const viewPrototypes: readonly object[] = [MapView.prototype, SetView.prototype];

/**
 * Returns a view. Its own storage holds only a unique symbol, so native code that bypasses the handler cannot take the
 * view for an empty collection: cloning it throws, and it equals no other collection.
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
