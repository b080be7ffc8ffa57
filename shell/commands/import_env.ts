/**
 * Recognizes a `.env` file, which `import` does not read. With a comma in each value, it would pass for CSV.
 *
 * @module
 */
import { basename } from "node:path";
import { CommandFailed } from "../common/failure.ts";

/** The start of an assignment, or of a row of CSV such as `user=1,Ada`. */
const assignment = /^(?:export\s+)?[\w.:-]+\s*=/;

/** One that is unlikely in CSV. `SEP=` names the delimiter, and a delimiter follows the padding of a key in base64. */
const typicalAssignment = /^(?!SEP=.?$)(?:export\s+[\w.-]+|[A-Z_][A-Z\d_.-]*)\s*=(?![=,;])/;

/** An assignment that scripts may mean as CSV, such as `CN=alice,admin`. */
const csvRow = /^(?!export\s).*[,;]/;

const csvName = /\.csv(?:\.gz)?$/i;

/** Such as `.env`, `.envrc`, `.env-prod` and `app.env.local`. */
const envName = /\.env(?:rc)?(?:$|[.-])/i;

/**
 * Throws {@link CommandFailed} if `firstBlock` begins a `.env` file. Returns a warning if it may be one, but is also
 * valid CSV, and otherwise null. `path` is undefined for standard input.
 */
export function checkForEnvFile(firstBlock: Uint8Array, path: string | undefined): string | null {
  const name = basename(path ?? "");
  if (csvName.test(name)) return null;
  const lines = new TextDecoder().decode(firstBlock).split("\n").map((line) => line.trim());
  const at = lines.findIndex((line) => line !== "" && !line.startsWith("#"));
  const line = lines[at] ?? "";
  const hasEnvName = envName.test(name);
  if (!(hasEnvName ? assignment : typicalAssignment).test(line)) return null;

  const followsComment = lines.slice(0, at).some((earlier) => earlier !== "");
  const mayBeCsv = !hasEnvName && !followsComment && csvRow.test(line);
  if (mayBeCsv) {
    return `Warning: line ${at + 1} is read as CSV, but looks like a .env file. ` +
      "Import does not read that format; if it is CSV, add the header key,value";
  }
  throw new CommandFailed(
    `Cannot import line ${at + 1}: this looks like a .env file, and import does not read that format; ` +
      "write the keys as a JSON object, or add the header key,value if it is CSV",
  );
}
