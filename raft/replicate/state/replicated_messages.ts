/**
 * The messages of log entries from before cluster version 4, as early 0.1 words them. Every replica runs such a
 * command, and the command can catch an error and keep its message, so a node with other wording would diverge. From
 * version 4 on only the leader runs commands, and the wording is free: see `rewordedError` in `copy.ts`.
 *
 * @module
 */

/** Never reword these; `tests/releases/replicated_messages_test.ts` pins them. */
export const replicatedMessages = {
  // Copies.
  objectAsKey: (path: string): string =>
    `${path} has an object as a key or member: the state stores copies, which no lookup would find. Use a text, a number or a bigint`,
  cannotStore: (path: string, what: string): string =>
    `${path} is ${what}: only plain objects, arrays, Maps, Sets, Dates, Uint8Arrays, texts, numbers, bigints, ` +
    "booleans and null can be in the state, in arguments and in results, and ReplicatedMaps in the state",
  tooLargeToCopy: (path: string, limit: number): string =>
    `${path} is too large to copy: ${limit} entries are the limit`,
  tooDeep: (path: string, limit: number): string => `${path} is nested more than ${limit} deep`,
  containsItself: (path: string): string => `${path} contains itself`,
  // ReplicatedMap.
  invalidMapKey: (key: unknown, limit: number): string =>
    `Cannot use a ${typeof key === "string" ? `text of ${key.length} characters` : typeof key} as a key of a ` +
    `ReplicatedMap: keys are numbers, and well-formed texts of at most ${limit} characters`,
  mapValueTooLarge: (key: string | number, bytes: number, limit: number): string =>
    `The value of ${key} has ${bytes} bytes: ${limit} is the limit`,
  mapOutsideState:
    "A ReplicatedMap can only be in the state, not in an argument, a result or another ReplicatedMap: pass the entries that you need",
  // Proxies.
  defineProperty: (path: string, key: string): string => `Cannot define the property ${key} of ${path}: assign it`,
  freeze: (path: string): string =>
    `Cannot freeze the properties of ${path}: commands must be able to change the state`,
  setPrototype: (path: string): string => `Cannot set the prototype of ${path}: objects of the state have no prototype`,
  setSymbol: (path: string): string => `Cannot set a symbol of ${path}: keys are texts`,
  setItem: (path: string, key: string, length: number): string =>
    `Cannot set [${key}] of ${path}: the array has ${length} items, and no holes or other properties`,
  deleteItem: (path: string, key: string): string =>
    `Cannot delete [${key}] of ${path}: it would leave a hole. Use splice`,
  lengthen: (path: string, length: number): string =>
    `Cannot set the length to ${length} of ${path}: it would leave holes. Use push`,
  changedWhileSorting: (path: string): string => `Cannot sort the items of ${path}: the comparison changed the array`,
  propertyOfCollection: (path: string, verb: "set" | "delete", key: string): string =>
    `Cannot ${verb} the property ${key} of ${path}: use its methods`,
  // Commands.
  ended: "Cannot use a part of the state after its command or read has ended: return what you need",
  changeInGetter: "Cannot change the state in a getter: it runs after the command",
  nested: "Cannot run a command or read inside another one: use the state that it was given",
  nondeterministic: (name: string, instead: string): string =>
    `Cannot use ${name} in a command, because each replica would get another value: use ${instead}, or pass it as an argument`,
  // Results, which the session table stores.
  notInitialized: "The initial state is not set yet",
  resultTooLarge: (bytes: number, limit: number): string => `The result has ${bytes} bytes: ${limit} is the limit`,
  tooManyEntries: (entries: number, limit: number): string =>
    `The state would have ${entries} entries: ${limit} is the limit. Keep a large collection in a ReplicatedMap, ` +
    "whose entries do not count",
  bufferResized: "Cannot transfer or resize the buffer of a Uint8Array in the state: put in a new one",
  async: "Commands and reads cannot be async: await before the call, and pass the result as an argument",
  unprintable: "The command threw a value that cannot be converted to text",
} as const;
