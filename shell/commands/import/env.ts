/**
 * Recognizes a `.env` file, which `import` does not read. With a comma in each value, it would pass for CSV.
 *
 * @module
 */
import { basename } from "node:path";
import { lineError } from "./entries.ts";

/** The start of an assignment, or of a row of CSV such as `user=1,Ada`. */
const assignment = /^(?:export\s+)?[\w.:-]+\s*=/;

/** One that is unlikely in CSV. `SEP=` names the separator, and a separator follows the padding of a key in base64. */
const typicalAssignment = /^(?!SEP=.?$)(?:export\s+[\w.-]+|[A-Z_][A-Z\d_.-]*)\s*=(?![=,;|])/;

const tableName = /\.[ct]sv(?:\.gz|\.zst)?$/i;

/** Such as `.env`, `.envrc`, `.env-prod` and `app.env.local`. */
const envName = /\.env(?:rc)?(?:$|[.-])/i;

/** Throws if `head` may begin a `.env` file. `path` is undefined for standard input. */
export function refuseEnvFile(head: readonly string[], path: string | undefined): void {
  const name = basename(path ?? "");
  const at = head.findIndex((text) => /^\s*[^\s#]/.test(text));
  const text = head[at] ?? "";
  if (tableName.test(name) || /^[^\t]*=[^\t]*\t/.test(text)) return;
  if (!(envName.test(name) ? assignment : typicalAssignment).test(text.trim())) return;
  throw lineError(
    at + 1,
    "this looks like a .env file, and import does not read that format; " +
      "write the keys as a JSON object, or give --format csv if it is CSV",
  );
}
