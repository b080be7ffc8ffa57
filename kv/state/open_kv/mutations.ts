/**
 * The effect of each mutation of Deno KV on a key's value.
 *
 * @module
 */
import { encodings, type KvValue, type Mutation, mutationTypes } from "./messages.ts";
import { replicatedMessages } from "./replicated_messages.ts";
import { decodeV8Number, encodeV8Number } from "./v8_numbers.ts";

/** Why a mutation is rejected, as reported to the calling program. The cases and messages match those of denokv. */
export type MutationProblem = string;

/** Returns the key's value after a mutation, null if it is deleted, or the reason why the mutation is rejected. */
export function mutate(mutation: Mutation, before: KvValue | null): KvValue | null | MutationProblem {
  const { type, value } = mutation;
  if (type === mutationTypes.delete) return null;
  if (value === null || !isValid(value)) return replicatedMessages.invalidMutation;
  switch (type) {
    case mutationTypes.set:
    case mutationTypes.setVersionstampedKey:
      return value;
    case mutationTypes.sum:
      if (value.encoding === encodings.le64) {
        return calculate("sum", value, before, (a, b) => BigInt.asUintN(64, a + b));
      }
      return sum(value, before, mutation);
    case mutationTypes.min:
      return calculate("min", value, before, (a, b) => a < b ? a : b);
    case mutationTypes.max:
      return calculate("max", value, before, (a, b) => a > b ? a : b);
    default:
      return replicatedMessages.invalidMutation;
  }
}

function isValid({ data, encoding }: KvValue): boolean {
  return encoding === encodings.le64 ? data.length === 8 : encoding === encodings.v8 || encoding === encodings.bytes;
}

function calculate(
  name: string,
  operand: KvValue,
  before: KvValue | null,
  result: (before: bigint, operand: bigint) => bigint,
): KvValue | MutationProblem {
  if (operand.encoding !== encodings.le64) {
    return replicatedMessages.operandNotU64(name);
  }
  if (before === null) return operand;
  if (before.encoding !== encodings.le64) {
    return replicatedMessages.valueNotU64(name);
  }
  return u64Value(result(u64Of(before), u64Of(operand)));
}

/** Adds a number or bigint that V8 has serialized. */
function sum(
  operand: KvValue,
  before: KvValue | null,
  { sumMin, sumMax, sumClamp }: Mutation,
): KvValue | MutationProblem {
  const added = operand.encoding === encodings.v8 ? decodeV8Number(operand.data) : null;
  const lowerLimit = sumMin.length === 0 ? undefined : decodeV8Number(sumMin);
  const upperLimit = sumMax.length === 0 ? undefined : decodeV8Number(sumMax);
  if (added === null || lowerLimit === null || upperLimit === null) {
    return replicatedMessages.invalidSumParameters;
  }
  if ([lowerLimit, upperLimit].some((limit) => limit !== undefined && typeof limit !== typeof added)) {
    return replicatedMessages.sumLimitTypes;
  }
  if (before === null) return v8Value(added);
  if (before.encoding === encodings.le64) {
    const isU64 = typeof added === "bigint" && BigInt.asUintN(64, added) === added;
    if (isU64 && lowerLimit === undefined && upperLimit === undefined && !sumClamp) {
      return u64Value(BigInt.asUintN(64, u64Of(before) + added));
    }
    return replicatedMessages.sumTypes("KvU64", nameOf(added));
  }
  const old = before.encoding === encodings.v8 ? decodeV8Number(before.data) : null;
  if (old === null) return replicatedMessages.notANumber;
  if (typeof old !== typeof added) return replicatedMessages.sumTypes(nameOf(old), nameOf(added));
  // Both are numbers, or both bigints.
  const total = (old as number) + (added as number);
  const isBelow = lowerLimit !== undefined && total < lowerLimit;
  const isAbove = upperLimit !== undefined && total > upperLimit;
  if (isBelow) return sumClamp ? v8Value(lowerLimit) : replicatedMessages.sumOutOfRange;
  if (isAbove) return sumClamp ? v8Value(upperLimit) : replicatedMessages.sumOutOfRange;
  return v8Value(total);
}

function nameOf(value: number | bigint): string {
  return typeof value === "bigint" ? "BigInt" : "Number";
}

function v8Value(value: number | bigint): KvValue {
  return { data: encodeV8Number(value), encoding: encodings.v8 };
}

function u64Of({ data }: KvValue): bigint {
  return new DataView(data.buffer, data.byteOffset).getBigUint64(0, true);
}

function u64Value(value: bigint): KvValue {
  const data = new Uint8Array(8);
  new DataView(data.buffer).setBigUint64(0, value, true);
  return { data, encoding: encodings.le64 };
}
