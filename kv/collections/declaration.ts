/**
 * The declaration of a collection.
 *
 * @module
 */
import { Collection } from "./collection.ts";
import { checkOf, invalid } from "./errors.ts";
import { Handle, type Index, indexOf } from "./handle.ts";
import { type Schema, typed } from "./schema.ts";
import type { IndexFields } from "./types.ts";
import { isPath } from "./where.ts";
import { assertClerk, coreOf } from "../client/core.ts";
import { ClerkError, type KeyCalls } from "../client/mod.ts";
import { tagOf } from "../shards/hash_tags.ts";
import { nameProblem } from "../state/collections/index_keys.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

const checkDeclaration = checkOf({ schema: "unchecked", unique: "object", indexes: "object" });

/** The declaration of a {@link collection}. */
export interface CollectionOptions<Input, Fields, Unique, Other> {
  /**
   * Checks each write: any Standard Schema of a record without its `id`, or {@link typed}. Reads are not checked. An
   * update checks the stored JSON again, so the schema must accept its own output, and leave it unchanged and plain: no
   * `Date`, and no other instance. Within `transact`, it can query a collection only with `{ tx: null }`.
   */
  readonly schema?: Schema<Input, Fields> | undefined;
  /** The unique indexes: for each name, its fields. As in SQL, values with a null or a missing field may repeat. */
  readonly unique?: Unique | undefined;
  /** The other indexes. A field is a name, a path such as "home.city", or "tags[]" for each element of an array. */
  readonly indexes?: Other | undefined;
}

const refuse = (problem: string): Error => invalid(`Cannot declare the collection: ${problem}`);

/** A path, and perhaps a final "[]". */
const isField = (field: unknown): boolean => typeof field === "string" && isPath(field.replace(/\[\]$/, ""));

/**
 * Declares the collection `name`, and sends nothing. The name has up to 512 bytes, and no "@". On a `ShardClerk`, it
 * needs a hash tag, as in "{shop}/users"; otherwise this throws "crossShard".
 *
 * @example A unique and a secondary index
 * ```ts
 * import { KvServer } from "@balsa/balsa";
 * import { collection, typed } from "@balsa/balsa/collections";
 *
 * await using server = await KvServer.inMemory();
 * await using clerk = server.clerk();
 * const users = collection(clerk, "users", {
 *   schema: typed<{ email: string; team: string }>(),
 *   unique: { email: ["email"] },
 *   indexes: { byTeam: ["team"] },
 * });
 *
 * await users.insert({ email: "ada@example.com", team: "red" });
 * console.log((await users.getBy("email", "ada@example.com"))?.team); // red
 * console.log(await users.count({ index: "byTeam", equals: ["red"] })); // 1
 * ```
 */
export function collection<
  Input = Record<string, unknown>,
  Fields = Input,
  const Unique extends IndexFields<Fields> = Record<never, never>,
  const Other extends IndexFields<Fields> = Record<never, never>,
>(
  clerk: KeyCalls,
  name: string,
  options: CollectionOptions<Input, Fields, Unique, Other> = {},
): Collection<Input, Fields, Unique, Other> {
  assertClerk("collection()", clerk);
  checkDeclaration("collection()", options);
  checkName(clerk, name);
  const schema = options.schema ?? typed();
  if (typeof schema["~standard"]?.validate !== "function") throw refuse("the schema is no Standard Schema");

  const declared = new Map<string, Index>();
  for (const kind of ["unique", "indexes"] as const) {
    for (const [index, fields] of Object.entries(options[kind] ?? {})) {
      const isValid = Array.isArray(fields) && fields.length > 0 && fields.every(isField);
      if (!isValid) throw refuse(`${quote(index)} needs an array of fields, such as "team", "home.city" or "tags[]"`);
      if (declared.has(index)) throw refuse(`two indexes are named ${quote(index)}; rename one`);
      declared.set(index, indexOf({ fields, unique: kind === "unique" }, index));
    }
  }
  return new Collection(new Handle(clerk, name, schema, [...declared.values()]));
}

/** Throws unless a collection can have this name. */
export function checkName(clerk: KeyCalls, name: string): void {
  const problem = nameProblem("the name", name);
  if (problem !== null) throw refuse(problem);
  // On a ShardClerk, untagged keys would share a shard by chance, so that only some writes fail.
  const lacksTag = coreOf(clerk).isSharded && tagOf(name) === null;
  if (lacksTag) throw new ClerkError("crossShard", `Cannot declare ${quote(name)}: add a hash tag, as in "{a}/users"`);
}
