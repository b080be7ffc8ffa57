/** Collections with the schemas of Zod and Valibot: the real packages beside the packed tarball, on Node and in tsc. */
import { assertEquals } from "@std/assert";
import { blocksOf } from "../docs/guide_blocks.ts";
import { install, writeFiles } from "./install.ts";
import { Program } from "./program.ts";

/** The same record in each library. It has a transform, a default, an optional object, an array and an async check. */
const schemas = {
  zod: `import { z } from "zod";
    const User = z.object({
      email: z.string().toLowerCase().refine(async (email) => email.includes("@"), "no address"),
      team: z.enum(["red", "blue"]).default("red"),
      age: z.number(),
      home: z.object({ city: z.string() }).optional(),
      tags: z.array(z.string()).default([]),
    });
    const Strict = z.strictObject({ n: z.number() });
    const Order = z.object({ lines: z.array(z.object({ qty: z.number() })), notes: z.array(z.string()).default([]) });
    const Cents = z.object({ price: z.number().transform((euros) => euros * 100) });
    const Dated = z.object({ at: z.date() });
    const id = z.string().startsWith("u");
    const withIds = [z.object({ id }), z.object({ id: id.optional() }), z.strictObject({ id: id.optional() })];`,
  valibot: `import * as v from "valibot";
    const User = v.objectAsync({
      email: v.pipeAsync(v.string(), v.toLowerCase(), v.checkAsync(async (email) => email.includes("@"), "no address")),
      team: v.optional(v.picklist(["red", "blue"]), "red"),
      age: v.number(),
      home: v.optional(v.object({ city: v.string() })),
      tags: v.optional(v.array(v.string()), []),
    });
    const Strict = v.strictObject({ n: v.number() });
    const Order = v.object({ lines: v.array(v.object({ qty: v.number() })), notes: v.optional(v.array(v.string()), []) });
    const Cents = v.object({ price: v.pipe(v.number(), v.transform((euros) => euros * 100)) });
    const Dated = v.object({ at: v.date() });
    const id = v.pipe(v.string(), v.startsWith("u"));
    const withIds = [v.object({ id }), v.object({ id: v.optional(id) }), v.strictObject({ id: v.optional(id) })];`,
};

const program = `
  import { KvServer } from "@balsa/balsa";
  import { collection, CollectionError } from "@balsa/balsa/collections";

  const server = await KvServer.inMemory();
  const clerk = server.clerk();
  const users = collection(clerk, "users", {
    schema: User,
    unique: { email: ["email"] },
    indexes: { byTeam: ["team", "age"], byCity: ["home.city"], byTag: ["tags[]"] },
  });
  const counters = collection(clerk, "counters", { schema: Strict });
  const refusalOf = (write: Promise<unknown>) => write.then(() => "stored", (error) =>
    error instanceof CollectionError ? [error.code, error.issues?.length ?? 0, error.message] : String(error));

  const inserted = await users.insert({ id: "ada", email: "Ada@X", age: 36 });
  inserted satisfies { id: string; team: "red" | "blue"; tags: string[] };
  await users.update("ada", (old) => ({ ...old, home: { city: "Oslo" }, tags: [...old.tags, "ci"] }));
  await counters.insert({ id: "visits", n: 1 });
  await collection(clerk, "orders").insert({ id: "1", lines: [{ qty: 1 }, { qty: 2, gift: true }] });
  const codeOf = (write: Promise<unknown>) => write.then(() => "stored", (error) => error.code);
  console.log(JSON.stringify({
    order: await collection(clerk, "orders", { schema: Order }).update("1", (old) =>
      ({ lines: old.lines.slice(1).map((line) => ({ ...line, qty: 3 })), notes: [...old.notes, "late"] })),
    unstable: [
      await codeOf(collection(clerk, "items", { schema: Cents }).insert({ price: 5 })),
      await codeOf(collection(clerk, "items", { schema: Dated }).insert({ at: new Date(0) })),
    ],
    ids: await Promise.all(withIds.flatMap((schema, at) =>
      ["u", "x"].map((id) => codeOf(collection(clerk, "ids" + at, { schema }).insert({ id }))))),
    inserted,
    found: [
      (await users.getBy("email", "ada@x"))?.home?.city,
      await users.count({ index: "byTeam", equals: ["red"], from: 30 }),
      await users.count({ index: "byCity", equals: ["Oslo"] }),
      await users.count({ index: "byTag", equals: ["ci"] }),
    ],
    strict: await counters.update("visits", (old) => ({ ...old, n: old.n + 1 })),
    duplicate: await refusalOf(users.insert({ id: "bob", email: "ADA@x", age: 1 })),
    async: await refusalOf(users.update("ada", (old) => ({ ...old, email: "none" }))),
    // @ts-expect-error: a city is a string
    nested: await refusalOf(users.insert({ email: "b@x", age: 1, home: { city: 5 } })),
    total: await users.count(),
  }));
  await server.close();

  export function wrongCalls() {
    // @ts-expect-error: the age is missing
    users.insert({ email: "b@x" });
    // @ts-expect-error: no such field
    collection(clerk, "users", { schema: User, indexes: { byTown: ["home.town"] } });
    // @ts-expect-error: no such index
    users.list({ index: "byAge" });
    // @ts-expect-error: no such team
    users.list({ index: "byTeam", equals: ["green"] });
    // @ts-expect-error: an age is a number
    users.list({ index: "byTeam", equals: ["red"], from: "30" });
    // @ts-expect-error: the index is not unique
    users.getBy("byCity", "Oslo");
    // @ts-expect-error: the record's type is not any
    inserted.name;
  }`;

const strictProgram = `
  import { z } from "zod";
  import { KvServer } from "@balsa/balsa";
  import { collection } from "@balsa/balsa/collections";

  const server = await KvServer.inMemory();
  const open = (name, schema) => collection(server.clerk(), name, { schema });
  const Ping = z.strictObject({ kind: z.literal("ping") });
  const Order = z.strictObject({ kind: z.literal("order"), id: z.string().startsWith("u").optional() });
  const shown = [];
  const pings = open("pings", z.preprocess((record) => (record.id && shown.push(record.id), record), Ping));
  for (const id of ["a", "b"]) await pings.put({ id, kind: "ping" });
  const events = open("events", z.discriminatedUnion("kind", [Ping, Order]));
  const codes = [];
  for (const kind of ["ping", "order"]) codes.push(await events.put({ id: "x", kind }).then(() => "stored", (e) => e.code));
  console.log(JSON.stringify({ shown, codes }));
  await server.close({ graceMs: 0 });`;

const wrongCity: Record<string, string> = {
  zod: "Invalid input: expected string, received number",
  valibot: "Invalid type: Expected string but received 5",
};

Deno.test("collections take the schemas of Zod and Valibot", async (test) => {
  using stack = new DisposableStack();
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  const node = await install(cwd, ["typescript", "valibot", "zod"]);
  const run = (...args: string[]) => new Program([node, "--no-warnings", ...args], cwd).succeeds();

  await test.step("the block of docs/modelling.md prints what its comment says", async () => {
    const page = Deno.readTextFileSync(new URL("../../docs/modelling.md", import.meta.url));
    const { text } = blocksOf(page).find(({ isElsewhere }) => isElsewhere)!;
    const start = `import { KvServer } from "@balsa/balsa";
      import { collection } from "@balsa/balsa/collections";
      const server = await KvServer.inMemory();
      const clerk = server.clerk();`;
    writeFiles(cwd, { "guide.mts": `${start}\n${text}await server.close({ graceMs: 0 });` });
    assertEquals((await run("guide.mts")).trim(), /\/\/ (.*)\n$/.exec(text)![1]);
  });
  await test.step("Zod's JSON Schema spares a strict schema the rejection of each id, but hides no rule", async () => {
    writeFiles(cwd, { "strict.mjs": strictProgram });
    assertEquals(JSON.parse(await run("strict.mjs")), { shown: ["a"], codes: ["stored", "invalid"] });
  });
  for (const [library, schema] of Object.entries(schemas)) {
    const file = `${library}.mts`;
    writeFiles(cwd, { [file]: schema + program });
    await test.step(`${library} checks and completes the records`, async () => {
      assertEquals(JSON.parse(await run(file)), {
        order: { id: "1", lines: [{ qty: 3, gift: true }], notes: ["late"] },
        unstable: ["invalid", "invalid"],
        ids: ["stored", "invalid", "stored", "invalid", "stored", "invalid"],
        inserted: { id: "ada", email: "ada@x", team: "red", age: 36, tags: [] },
        found: ["Oslo", 1, 1, 1],
        strict: { id: "visits", n: 2 },
        duplicate: ["taken", 0, 'Cannot store "bob": "users/ada" has the same email'],
        async: ["invalid", 1, "Cannot store the record: email: no address"],
        nested: ["invalid", 1, `Cannot store the record: home.city: ${wrongCity[library]}`],
        total: 1,
      });
    });
    await test.step(`${library} gives the calls their types`, async () => {
      const tsc = ["node_modules/.bin/tsc", "--noEmit", "--strict", "--skipLibCheck", "--module", "nodenext", file];
      await run(...tsc);
      await run(...tsc, "--exactOptionalPropertyTypes");
    });
  }
});
