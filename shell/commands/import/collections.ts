/**
 * Collections in exports and imports. An export holds records and the definitions of indexes; the importing store
 * builds the entries.
 *
 * @module
 */
import {
  catalogSuffix,
  ClerkError,
  coreOf,
  describeFailure,
  findFailure,
  findIndex,
  formatCatalog,
  type InternalClerkError,
  isDerived,
  nameOfCatalog,
  numberOf,
  parseCatalog,
  step,
} from "../../../kv/internal.ts";
import { printable } from "../../../raft/internal.ts";
import { type ImportedKey, ttlAt } from "./entries.ts";
import { CommandFailed } from "../../common/failure.ts";
import { call, type ShellContext } from "../../common/session.ts";

/** Returns what an export holds of a key: null for an index, and a catalog without the state of its builds. */
export function portable(entry: ImportedKey): ImportedKey | null {
  const { key, value } = entry;
  if (!key.includes("@")) return entry;
  if (isDerived(key, value)) return null;
  const catalog = nameOfCatalog(key) === null ? null : parseCatalog(value);
  if (catalog === null) return entry;
  const indexes = catalog.indexes.map(({ tag, fields, unique }) => ({ tag, fields, unique, ready: false }));
  return { key, value: formatCatalog({ indexes, failures: [] }) };
}

/** The postponed records must fit into one transaction. */
const maxPostponed = 1_000;

/** What an import must do for collections after its last put. */
export class ImportedCollections {
  /** The imported catalogs, by the name of their collection. */
  readonly #catalogs = new Map<string, ImportedKey["value"]>();
  /** Records whose unique value was taken. A later line may free it, or two records may have swapped theirs. */
  readonly #postponed = new Map<string, ImportedKey>();

  /** Takes note of a key that was stored. */
  stored({ key, value }: ImportedKey): void {
    if (this.#postponed.size > 0) this.#postponed.delete(key);
    const name = nameOfCatalog(key);
    if (name !== null) this.#catalogs.set(name, value);
  }

  /** Returns whether {@link finish} will try a refused put again. */
  postpones(entry: ImportedKey, error: unknown): boolean {
    if (!(error instanceof ClerkError && error.code === "taken") || this.#postponed.size >= maxPostponed) return false;
    this.#postponed.set(entry.key, entry);
    return true;
  }

  /** Stores the postponed records of each collection together, and waits for the builds. Throws if any has failed. */
  async finish(context: ShellContext, onStored: (entry: ImportedKey) => void): Promise<void> {
    const problems: string[] = [];
    const folderOf = ({ key }: ImportedKey): string => key.slice(0, key.lastIndexOf("/"));
    for (const [name, records] of Map.groupBy(this.#postponed.values(), folderOf)) {
      const nowMs = context.clerk.clock.wallMs();
      const then = records.map((record) => step.put(record.key, record.value, { ttlMs: ttlAt(record, nowMs) }));
      try {
        await call(context, "import", "", (options) => context.clerk.transaction({ then }, options));
        records.forEach(onStored);
      } catch (error) {
        const { refused, stepProblem } = error as InternalClerkError;
        if (stepProblem === undefined || refused === undefined) throw error;
        const others = records.length === 1 ? "" : ` and ${records.length - 1} more of ${JSON.stringify(name)}`;
        problems.push(`Cannot import ${JSON.stringify(records[refused.position]?.key)}${others}: ${stepProblem}`);
      }
    }
    for (const [name, catalog] of this.#catalogs) problems.push(...await build(context, name, catalog));
    if (problems.length > 0) throw new CommandFailed(problems.map(printable).join("\n"));
  }
}

/** Waits until a collection has the indexes of an imported catalog, and returns the problems. */
async function build(context: ShellContext, name: string, imported: ImportedKey["value"]): Promise<string[]> {
  const wanted = parseCatalog(imported)?.indexes ?? [];
  if (wanted.length === 0) return [];
  const { clerk } = context;
  const core = coreOf(clerk);
  const operation = { kind: "buildIndexes", key: `${name}/` } as const;
  try {
    while (await call(context, "import", "", (options) => core.execute(operation, options, numberOf)) > 0);
  } catch (error) {
    if (!(error instanceof ClerkError && error.code === "invalid")) throw error;
    context.output.note(`${error.message}. Until then, the program's sync() builds them`);
    return [];
  }
  const { value } = await call(context, "get", "", (options) => clerk.getWithVersion(name + catalogSuffix, options));
  const catalog = parseCatalog(value);
  return wanted.filter((definition) => !findIndex(catalog, definition)?.kept).map((definition) => {
    const failure = findFailure(catalog, definition);
    const problem = failure
      ? `${describeFailure(name, definition, failure)}; correct that, and import again or call sync()`
      : "the store has not declared it; on shards, a collection's name needs a hash tag";
    return `Cannot build the index on ${definition.fields.join()} of ${JSON.stringify(name)}: ${problem}`;
  });
}
