import { assert, assertEquals } from "@std/assert";
import { LostDataError, NotDoneError, UnknownOutcomeError } from "../../../../raft/node/pending/errors.ts";
import { DivergenceError } from "../../../../raft/node/apply/replica_check.ts";

Deno.test("instanceof recognizes each error of a node from a second copy of the library", async () => {
  const copy = {
    ...await import(`${import.meta.resolve("../../../../raft/node/pending/errors.ts")}?copy`),
    ...await import(`${import.meta.resolve("../../../../raft/node/apply/replica_check.ts")}?copy`),
  };
  const classes = [DivergenceError, LostDataError, NotDoneError, UnknownOutcomeError];
  for (const errorClass of classes) {
    const copied = copy[errorClass.name];
    assert(copied !== errorClass);
    const error = Object.create(copied.prototype);
    assertEquals(classes.filter((one) => error instanceof one), [errorClass]);
  }
});
