/**
 * Writes the records of an import to a collection, as `insertMany` does.
 *
 * @module
 */
import { ClerkError, indexesSuffix } from "../../../kv/internal.ts";
import {
  Call,
  checkName,
  CollectionError,
  ensureIndexes,
  Handle,
  indexerOf,
  type Insert,
  Load,
  loadState,
  newId,
  typed,
} from "../../../kv/internal_collections.ts";
import { CommandFailed, describeFailure, exitUnknown } from "../../common/failure.ts";
import { showProgress } from "../../common/progress.ts";
import { call, Interrupted, type ShellContext } from "../../common/session.ts";
import type { ReadOptions } from "./dialect.ts";
import { lineError } from "./entries.ts";
import type { Input } from "./input.ts";
import { Repeats } from "./repeats.ts";
import { type RecordChecks, RecordReading } from "./record_reading.ts";
import { type ImportedRecord, jsonOfRecord, type RecordOptions } from "./record.ts";

/** The table grows to 64 MiB, and holds the ids and two unique values of a million records. */
const repeatSlots = 2 ** 22;

/** Runs `import --collection`. */
export async function importRecords(
  context: ShellContext,
  input: Input,
  options: ReadOptions,
  records: RecordOptions,
): Promise<void> {
  const { clerk, output } = context;
  checkName(clerk, records.collection);
  // The store maintains its indexes for every writer, so this one declares none.
  const handle = new Handle(clerk, records.collection, typed(), []);
  const indexes = await storedIndexes(context, handle);
  const sampleId = newId(clerk);
  const readingWith = (repeats: Repeats | null): RecordReading =>
    new RecordReading(options, records, repeats && { repeats, indexes, sampleId });
  const isFile = input.extent !== null;
  const reading = readingWith(isFile ? null : new Repeats(repeatSlots));
  const load = new Load(handle, { signal: context.signal }, (store) => call(context, "import", "", store));
  const pending = new PendingRecords();

  async function* source(): AsyncGenerator<ImportedRecord> {
    for await (const batch of reading.batches(input.text())) {
      pending.add(batch, load.stored);
      showProgress(output, input.share, `${load.stored} records imported`);
      for (const record of batch) yield record;
    }
  }
  let hasNewIds = false;
  function insertOf({ id: given, members }: ImportedRecord): Insert {
    const id = given ?? newId(clerk);
    hasNewIds ||= given === null;
    return { kind: "insert", id, isNewId: given === null, json: jsonOfRecord(id, members), ttlMs: undefined };
  }

  let isRead = false;
  try {
    if (isFile) await input.check(context, new Repeats(repeatSlots), readingWith);
    if (await load.run(source(), insertOf) === 0) {
      await call(context, "import", "", (limits) => ensureIndexes(new Call(clerk, limits), handle, []));
    }
    isRead = true;
  } catch (error) {
    throw error instanceof CollectionError && error.cause ? failureOf(error.cause, pending.lineOf(load.stored)) : error;
  } finally {
    input.report(output, reading, load.stored, "record", isRead);
    if (hasNewIds && load.stored > 0) {
      output.note("Their ids were generated, so another import would add them again; see --id");
    }
  }
}

async function storedIndexes(context: ShellContext, handle: Handle): Promise<RecordChecks["indexes"]> {
  try {
    const { catalog } = await call(context, "get", "", (limits) => loadState(new Call(handle.clerk, limits), handle));
    return catalog?.indexes.map((index) => ({
      ...index,
      ...indexerOf(index, `${handle.name}${indexesSuffix}${index.tag}/`),
    })) ?? [];
  } catch (error) {
    if (!(error instanceof ClerkError && error.code === "forbidden")) throw error;
    context.output.note(
      "This access token cannot read the catalog, so the collection must be declared already, and only the store checks its indexes",
    );
    return [];
  }
}

/** `line` is that of the first record that is not known to be stored. */
function failureOf(cause: unknown, line: number | undefined): unknown {
  if (cause instanceof ClerkError && cause.code === "aborted") return new Interrupted("Interrupted");
  if (line === undefined || !(cause instanceof ClerkError || cause instanceof CollectionError)) return cause;
  const { message, exitCode } = describeFailure(cause);
  if (exitCode === exitUnknown) {
    return new CommandFailed(`Records from line ${line} on may be stored: ${message}`, exitCode);
  }
  const isOtherRecord = cause instanceof CollectionError && cause.index === "id";
  return lineError(line, isOtherRecord ? `${message} by a different record; delete that, or remove the line` : message);
}

/** The records that have been read and are not yet stored, so that a refusal can name its line. */
class PendingRecords {
  readonly #batches: (readonly ImportedRecord[])[] = [];
  /** The number of records before the first batch. */
  #before = 0;

  add(batch: readonly ImportedRecord[], stored: number): void {
    this.#batches.push(batch);
    while (this.#before + (this.#batches[0]?.length ?? Infinity) <= stored) {
      this.#before += this.#batches.shift()?.length ?? 0;
    }
  }

  /** Returns the line of the record that follows `count` others. */
  lineOf(count: number): number | undefined {
    return this.#batches.flat()[count - this.#before]?.line;
  }
}
