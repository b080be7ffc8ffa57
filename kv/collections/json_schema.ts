/**
 * Reads the [JSON Schema](https://standardschema.dev/json-schema) by which Zod and ArkType describe their input.
 *
 * @module
 */
import { own } from "./json_values.ts";

type Described = { readonly jsonSchema?: { input(options: { target: string }): unknown } };

/** Whether a schema states that no record may have a field `id`. `standard` is its property "~standard". */
export function excludesId(standard: object): boolean {
  try {
    return isClosedToId((standard as Described).jsonSchema?.input({ target: "draft-2020-12" }));
  } catch {
    return false; // JSON Schema cannot describe every rule
  }
}

function isClosedToId(description: unknown): boolean {
  const branches = own(description, "anyOf") ?? own(description, "oneOf");
  if (Array.isArray(branches)) return branches.every(isClosedToId);
  return own(description, "additionalProperties") === false && own(description, "patternProperties") === undefined &&
    own(own(description, "properties"), "id") === undefined;
}
