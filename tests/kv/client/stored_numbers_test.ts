/** The numbers that an update leaves alone keep their text. */
import { assertEquals, assertRejects, assertThrows } from "@std/assert";
import { ClerkError } from "../../../kv/client/errors.ts";
import { withStoredNumbers } from "../../../kv/client/stored_numbers.ts";
import { testBothClerks } from "./both_clerks.ts";

/** `a` and `b` round to the same double. */
const a = "1524753829371840599";
const b = "1524753829371840601";
const c = "-98765432109876543210.5";
const updated = (stored, change) => withStoredNumbers(JSON.stringify(change(JSON.parse(stored))), stored, "Cannot");

Deno.test("stored numbers: one that stays in its place keeps its text", () => {
  for (const text of [a, c, "9007199254740993", "1.0", "19.90", "-0", "-0.0", "1e3", "1E-5", "0.0000001", "1e-400"]) {
    assertEquals(updated(text, (old) => old), text);
    assertEquals(
      updated(`{"x":\n ${text}, "y": [${text}]}`, (old) => ({ ...old, n: 1 })),
      `{"x":${text},"y":[${text}],"n":1}`,
    );
  }
  assertEquals(updated(`{"__proto__":${a}}`, (old) => ({ ...old })), `{"__proto__":${a}}`);
});

Deno.test("stored numbers: a long one keeps its digits where it moves, and a new one is the function's", () => {
  const short = "1.0000000000000000001";
  const cases = [
    [`{"x":${a}}`, ({ x }) => ({ y: { z: x } }), `{"y":{"z":${a}}}`],
    [`{"x":${a}}`, ({ x }) => ({ x, y: x }), `{"x":${a},"y":${a}}`],
    [`[${a},1.0,${c}]`, (old) => [7, ...old.reverse()], `[7,${c},1.0,${a}]`],
    [`[{"x":${a}},{"x":${c}}]`, ([, last]) => [{ ...last, n: 1 }], `[{"x":${c},"n":1}]`],
    [`{"x":${short}}`, ({ x }) => ({ y: x }), `{"y":${short}}`],
    [`{"x":${short},"y":2.0}`, (old) => ({ ...old, one: 1, two: 2 }), `{"x":${short},"y":2.0,"one":1,"two":2}`],
    [`{"x":${a}}`, () => ({ x: 5 }), '{"x":5}'],
    [`{"x":${a}}`, () => ({ x: JSON.rawJSON(b) }), `{"x":${b}}`],
    [`{"x":":${a}"}`, ({ x }) => ({ x, y: Number(a) }), `{"x":":${a}","y":${Number(a)}}`],
  ];
  for (const [stored, change, expected] of cases) assertEquals(updated(stored, change), expected);
});

Deno.test("stored numbers: a record without such numbers is not parsed again", () => {
  const stored = JSON.stringify({ at: new Date(0), n: [-1, 0.1 + 0.2, 1e21], id: "1e5-007", digits: "1".repeat(1e6) });
  assertEquals(withStoredNumbers("not even JSON", stored, ""), "not even JSON");
});

Deno.test("stored numbers: two that round to one value are never confused", () => {
  assertEquals(updated(`{"x":${a},"y":${b}}`, ({ x, y }) => ({ y, x })), `{"y":${b},"x":${a}}`);
  assertEquals(updated(`[${a},${b}]`, (old) => [1, ...old]), `[1,${a},${b}]`);
  assertEquals(updated(`[{"x":${a},"y":${b}}]`, ([one]) => [1, { ...one, n: 1 }]), `[1,{"x":${a},"y":${b},"n":1}]`);
  const ranked = `[{"x":${a},"n":1},{"x":${b},"n":2}]`;
  const uncertain = [
    [`[${a},${b}]`, (old) => old.slice(1)],
    [`{"x":${a},"y":${b}}`, ({ x }) => ({ z: x })],
    [ranked, (old) => old.reverse()],
    [ranked, ([first]) => [{ ...first, n: 2 }]],
  ];
  for (const [stored, change] of uncertain) assertThrows(() => updated(stored, change), ClerkError, "cannot tell");
});

testBothClerks("updateJson keeps the numbers that it leaves alone, and its refusal has a way out", async (clerk) => {
  await clerk.put("post", `{"ids":[${a},${b}]}`);
  await clerk.updateJson("post", (old) => ({ ...old, likes: 1 }));
  assertEquals(await clerk.get("post"), `{"ids":[${a},${b}],"likes":1}`);
  await assertRejects(() => clerk.updateJson("post", ({ ids }) => ids.slice(1)), ClerkError, "the Clerk's update()");
  assertEquals(await clerk.update("post", (old) => old.replace(`${a},`, "")), `{"ids":[${b}],"likes":1}`);
});
