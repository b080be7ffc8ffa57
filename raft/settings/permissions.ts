/**
 * Asks for Deno's permissions once for each kind. Left to itself, Deno asks for each variable, path and address.
 *
 * @module
 */

/** Whether an environment variable may be read. If that is undecided, asks for the whole environment. */
export function mayReadVariable(variable: string): boolean {
  const { state } = Deno.permissions.querySync({ name: "env", variable });
  if (state === "prompt") Deno.permissions.requestSync({ name: "env" });
  return Deno.permissions.querySync({ name: "env", variable }).state === "granted";
}

/**
 * Asks for a whole kind of permission if one of `needed` is undecided. A refusal is left to the operation that needs
 * the permission, whose error names the path or address.
 */
export function requestKindOf(needed: readonly Deno.PermissionDescriptor[]): void {
  const undecided = needed.find(isUndecided);
  if (undecided !== undefined) Deno.permissions.requestSync({ name: undecided.name });
}

/** Like {@link requestKindOf}, but asks for no more than the path if only one is undecided. */
export function requestPaths(name: "read" | "write", paths: readonly string[]): void {
  const [first, ...others] = paths.map((path) => ({ name, path })).filter(isUndecided);
  if (first !== undefined) Deno.permissions.requestSync(others.length === 0 ? first : { name });
}

function isUndecided(permission: Deno.PermissionDescriptor): boolean {
  try {
    return Deno.permissions.querySync(permission).state === "prompt";
  } catch {
    return false; // The address or path is malformed, which its user reports.
  }
}

/** Returns an environment variable on Deno. One that may not be read counts as unset. */
export function permittedVariable(name: string): string | undefined {
  return mayReadVariable(name) ? Deno.env.get(name) : undefined;
}
