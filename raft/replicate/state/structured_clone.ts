/**
 * Lets commands and reads call `structuredClone` on the state. The built-in function cannot clone the objects that they
 * get, which are proxies, ReplicatedMaps, and wrappers of Maps and Sets. So it is replaced while they run.
 *
 * @module
 */
import { copyPlain, withPrototypes } from "./copy.ts";

/** The function that `cloneOfState` has replaced. */
let clone = globalThis.structuredClone;
const cloneOfState: typeof clone = new Proxy(clone, {
  apply(_, self, [value, ...options]) {
    try {
      return Reflect.apply(clone, self, [value, ...options]);
    } catch (error) {
      try {
        return withPrototypes(copyPlain(value, "value"));
      } catch {
        throw error;
      }
    }
  },
});

/** Replaces `found`, the present value of `globalThis.structuredClone`, with a function that accepts state objects. */
export function installClone(found: typeof structuredClone): void {
  if (found === cloneOfState) return;
  clone = found;
  globalThis.structuredClone = cloneOfState;
}

/** Undoes {@link installClone}. */
export function restoreClone(found: typeof structuredClone): void {
  if (found !== cloneOfState) globalThis.structuredClone = found;
}
