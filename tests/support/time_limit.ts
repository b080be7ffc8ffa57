/**
 * Gives every test a time limit, so that a hanging test fails by name instead of blocking the run. `tests/run.ts`
 * preloads this module, because Deno has no setting for a default limit. It also leaves out the quick tests for `--slow`,
 * and measures them for `--over-budget`.
 *
 * @module
 */
import { measured } from "./quick_budget.ts";
import { skipsAsQuick, slow } from "./slow.ts";

/** Several times the duration of the slowest test. A test can set its own `timeout`. */
const timeout = Number(Deno.env.get("TEST_TIMEOUT_MS") ?? 900_000);

type Part = string | Partial<Deno.TestDefinition> | Deno.TestDefinition["fn"];

const register = Deno.test;

/** Accepts every overload of `Deno.test`: a name, options and a function, each optional, in this order. */
function test(...parts: readonly Part[]): void {
  const definition = { timeout } as Deno.TestDefinition;
  for (const part of parts) {
    if (typeof part === "string") definition.name = part;
    else if (typeof part === "function") definition.fn = part;
    else Object.assign(definition, part);
  }
  // A run of the quick tests may have skipped a conditional one, for lack of a program.
  const isConditional = definition.ignore !== undefined;
  if (skipsAsQuick() && !isConditional) return;
  // Record the caller's location. Otherwise Deno reports this file as the location of every test.
  const caller = new Error().stack?.split("\n").slice(2).find((frame) => !/\/support\/(slow|simulate)\.ts/.test(frame));
  const location = /file:.+:\d+:\d+/.exec(caller ?? "")?.[0];
  const name = definition.name ?? definition.fn.name;
  const fn = measured(name, definition.fn);
  Reflect.set(fn, Symbol.for("Deno.test.location"), location);
  register({ ...definition, name, fn });
}

Object.assign(Deno, { test: Object.assign(test, register) });
slow.test = slow(Deno.test);
