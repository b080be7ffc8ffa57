/**
 * Listens to a signal that many calls may share, such as an app's shutdown signal. The signal gets one listener for all
 * of them, because Deno compares each new listener with all others.
 *
 * That listener must go as soon as no work is in flight: on an `AbortSignal.timeout`, it keeps a Deno process alive.
 *
 * @module
 */

/** The listeners of a signal, which are themselves its listener while there are any. */
class Listeners extends Set<() => void> {
  readonly dispatch = (): void => {
    for (const listener of this) listener();
    this.clear();
  };
}

const listenersOf = new WeakMap<AbortSignal, Listeners>();

/** Calls `listener` when `signal` is aborted, but not if it already is. The listener must not throw. */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): void {
  if (!signal || signal.aborted) return;
  const listeners = listenersOf.get(signal) ?? new Listeners();
  if (listeners.size === 0) {
    listenersOf.set(signal, listeners);
    signal.addEventListener("abort", listeners.dispatch, { once: true });
  }
  listeners.add(listener);
}

/** Undoes {@link onAbort}. */
export function offAbort(signal: AbortSignal | undefined, listener: () => void): void {
  const listeners = signal && listenersOf.get(signal);
  if (listeners?.delete(listener) && listeners.size === 0) signal?.removeEventListener("abort", listeners.dispatch);
}
