/**
 * The quick tests need only Deno. A test that needs more says so, and is skipped with that reason where it is missing.
 * With `CI=true` on Linux nothing may be missing, so that a broken check cannot hide tests.
 *
 * @module
 */

function hasProgram(name: string, ...args: string[]): boolean {
  try {
    return new Deno.Command(name, { args, stdout: "null", stderr: "null" }).outputSync().success;
  } catch {
    return false;
  }
}

function canListenOn(hostname: string): boolean {
  try {
    Deno.listen({ hostname, port: 0 }).close();
    return true;
  } catch {
    return false;
  }
}

const isPosix = Deno.build.os !== "windows";

const checks = {
  "openssl": () => hasProgram("openssl", "version"),
  // The `bash` of Windows starts a virtual machine, which does not see the test's paths.
  "bash": () => isPosix && hasProgram("bash", "-c", ":"),
  "a POSIX system": () => isPosix,
  "Linux": () => Deno.build.os === "linux",
  "a second loopback address": () => canListenOn("127.0.0.2"),
};

/** Something that a test may need. */
export type Requirement = keyof typeof checks;

/** Returns a `Deno.test` for tests with requirements: `testNeeding("openssl")("name", body)`. */
export function testNeeding(...requirements: Requirement[]): (name: string, fn: () => void | Promise<void>) => void {
  const missing = requirements.filter((requirement) => !checks[requirement]()).join(" and ");
  const ignore = missing !== "";
  if (ignore && Deno.env.get("CI") === "true" && Deno.build.os === "linux") throw new Error(`CI needs ${missing}`);
  return (name, fn) => Deno.test(ignore ? `${name} (skipped: needs ${missing})` : name, { ignore }, fn);
}
