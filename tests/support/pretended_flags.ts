/**
 * Makes a test of memory limits independent of the V8 flags and the cgroup of its process.
 *
 * @module
 */
import { stub } from "@std/testing/mock";

/** Until it is disposed, the library finds only these V8 flags, and reads nothing in `/proc` or `/sys`. */
export function pretendV8Flags(flags: string): Disposable {
  const stack = new DisposableStack();
  // On other runtimes, the tests run without flags.
  if (!("Deno" in globalThis)) return stack;
  const { permissions, env } = Deno;
  const query = permissions.querySync.bind(permissions);
  const get = env.get.bind(env);
  const denied = { state: "denied" } as Deno.PermissionStatus;
  stack.use(stub(permissions, "querySync", (asked) => asked.name === "read" && !asked.path ? denied : query(asked)));
  stack.use(stub(env, "get", (name) => name === "DENO_V8_FLAGS" ? flags : get(name)));
  return stack;
}
