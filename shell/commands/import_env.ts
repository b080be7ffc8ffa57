/**
 * Recognizes a `.env` file, which `import` does not read. With a comma in each value, it would pass for CSV.
 *
 * @module
 */
import { basename } from "node:path";
import { CommandFailed } from "../common/failure.ts";

/** The start of an assignment. A key in base64 also ends in equals signs, but a delimiter follows them. */
const assignment = /^(?<isExported>export\s+)?(?<name>[A-Za-z_][\w.-]*)\s*=(?![=,;])/;

/** The usual names: `.env`, `app.env` and `.env.local`, but not `.env.csv`. */
const fileName = /\.env$|^\.env\.(?!csv$)/i;

/** Throws {@link CommandFailed} if `firstBlock` begins a `.env` file. `path` is undefined for standard input. */
export function refuseEnvFile(firstBlock: Uint8Array, path: string | undefined): void {
  const lines = new TextDecoder().decode(firstBlock).split("\n").map((line) => line.trim());
  const at = lines.findIndex((line) => line !== "" && !line.startsWith("#"));
  const { isExported, name } = assignment.exec(lines[at] ?? "")?.groups ?? {};
  if (name === undefined) return;
  // `user=1,Ada` is more likely a row of CSV, unless the file's name says otherwise.
  const mayBeCsv = name !== name.toUpperCase() && isExported === undefined;
  if (mayBeCsv && !fileName.test(basename(path ?? ""))) return;
  throw new CommandFailed(
    `Cannot import line ${at + 1}: this looks like a .env file, and import does not read that format; ` +
      "write the keys as a JSON object, or add the header key,value if it is CSV",
  );
}
