/**
 * Prints what the state machine makes of collections, which must not depend on the runtime: the standard leaves engines
 * some freedom in parsing JSON, such as the rounding of long numbers and the depth of nesting.
 *
 * @module
 */
import { by, Driver, put } from "../kv/state/collections/driver.ts";
import { runModel } from "../kv/state/collections/model.ts";

const halfway = "1.00000000000000011102230246251565404236316680908203125";
const numbers = [
  ...["1e999", "-1e999", "1e-999", "-0", "9007199254740993", halfway, `${halfway}1`, "9".repeat(400)],
  ...["2.4703282292062327e-324", "2.4703282292062328e-324", "1e99999999999999999999", "01", "1.", "+1", "NaN"],
  `9007199254740993.${"0".repeat(900)}1`,
  `0.${"0".repeat(99_999)}1e100000`,
  `1${"0".repeat(99_999)}e-99999`,
];
const strings = ['"\\ud800"', '"\\udc00\\ud800"', '"\\u0000"', '"\u2028"', '"\t"', '"\x7f"', '"\\x41"', '"\\u12"'];
const members = ['1,"v":2', '1,"\\u0076":3', '1,"__proto__":{"v":5}', "1,", "\u00a01", "1/**/"];
const depths = [1e3, 1e4, 1e5].flatMap((depth) => [
  `1,"d":${"[".repeat(5 * depth)}${"]".repeat(5 * depth)}`,
  `1,"d":${'{"a":'.repeat(depth)}1${"}".repeat(depth)}`,
  `1,"d":${"[".repeat(10 * depth)}`,
]);
const texts = [...numbers, ...strings, ...members, ...depths].map((value) => `{"v":${value}}`);

const driver = new Driver();
driver.declare("c", by("v"), by("__proto__.v"), by("constructor"));
for (const [at, text] of [...texts, "\ufeff{}", "{}\0"].entries()) {
  console.log(at, JSON.stringify(driver.apply(put(`c/${at}`, text))), driver.store.hash());
}
// A catalog is formatted as JSON too.
driver.declare("c", by("\ud800\u2028\x7f\0"));
console.log(driver.store.hash());
for (let seed = 1; seed <= 6; seed++) console.log("seed", seed, runModel(seed, 300));
