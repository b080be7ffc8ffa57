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

const csvName = /\.csv(?:\.gz)?$/i;

/** Such as `.env`, `.envrc`, `.env-prod` and `app.env.local`. */
const envName = /\.env(?:rc)?(?:$|[.-])/i;

/** Throws {@link CommandFailed} if `firstBlock` begins a `.env` file. `path` is undefined for standard input. */
export function refuseEnvFile(firstBlock: Uint8Array, path: string | undefined): void {
  const name = basename(path ?? "");
  if (csvName.test(name)) return;
  const lines = new TextDecoder().decode(firstBlock).split("\n").map((line) => line.trim());
  const at = lines.findIndex((line) => line !== "" && !line.startsWith("#"));
  const pattern = envName.test(name) ? assignment : typicalAssignment;
  if (!pattern.test(lines[at] ?? "")) return;
  throw new CommandFailed(
    `Cannot import line ${at + 1}: this looks like a .env file, and import does not read that format; ` +
      "write the keys as a JSON object, or add the header key,value if it is CSV",
  );
}
