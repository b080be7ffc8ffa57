import { assertEquals } from "@std/assert";
import { stemLengthOf } from "../../kv/stems.ts";

Deno.test("stemLengthOf: a stem has a name and a tag within their limits", () => {
  for (const stem of ["a@i/0/", "orgs/é/users@i/k3x9a0qz/", `${"n".repeat(512)}@i/z9/`, `${"я".repeat(256)}@i/a/`]) {
    for (const rest of ["", "sopen#17", "b@i/1/"]) assertEquals(stemLengthOf(stem + rest), stem.length);
  }
  const others = ["", "a", "@i/0/", "a@i/", "a@i//", "a@i/0", "a@i/A/", "a@i/123456789/", "a@meta/0/", "a@b@i/0/"];
  for (const key of [...others, `${"n".repeat(513)}@i/0/`, `${"я".repeat(257)}@i/0/`]) {
    assertEquals(stemLengthOf(key), 0, key);
  }
});
