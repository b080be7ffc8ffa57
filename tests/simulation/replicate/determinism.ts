/**
 * Removes the details of a replicated program that differ between checkouts and runtimes. Both details below are sent
 * over the network, so they would change the trace of a seed.
 *
 * @module
 */

/** Returns an error without a stack or the properties that Bun adds. Both contain the path of the checkout. */
export function withoutStack(message: string): Error {
  const error = new Error(message);
  for (const key of Object.getOwnPropertyNames(error)) if (key !== "message") Reflect.deleteProperty(error, key);
  return Object.assign(error, { stack: "" });
}

/**
 * Makes each command report its name as its source code. Nodes exchange checksums of the source code, which bundlers and
 * runtimes format differently.
 */
export function withoutSources<Commands extends object>(commands: Commands): Commands {
  for (const [name, command] of Object.entries(commands)) command.toString = (): string => name;
  return commands;
}
