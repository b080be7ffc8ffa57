import { closest } from "npm:fastest-levenshtein@1.0.16";

/** An invalid command line. */
export class ValidationError extends Error {
  /** The process's exit code. */
  readonly exitCode: number = 2;
}

/** Formats a name as a flag: `-i`, `--id`. */
export function flagOf(name: string): string {
  if (name.startsWith("-")) return name;
  return name.length > 1 ? `--${name}` : `-${name}`;
}

function didYouMean(kind: string, given: string, known: string[]): string {
  if (known.length === 0) return "";
  const lowered = known.map((name) => name.toLowerCase());
  const nearest = known[lowered.indexOf(closest(given.toLowerCase(), lowered))];
  return nearest === undefined ? "" : ` Did you mean ${kind} "${nearest}"?`;
}

/** Returns the error for an unknown command. The error suggests the closest known command. */
export function unknownCommand(name: string, known: string[]): ValidationError {
  return new ValidationError(
    `Unknown command "${name}".${didYouMean("command", name, known)}`,
  );
}

/**
 * Returns the error for an unknown flag, or for a boolean flag that was given a value. The error for an unknown flag
 * includes a suggestion.
 */
export function unusableFlag(text: string, known: string[]): ValidationError {
  const [flag = "", value] = text.split(/=(.*)/s);
  if (value !== undefined && known.includes(flag)) {
    return new ValidationError(`Option "${flag}" doesn't take a value, but got "${value}".`);
  }
  return new ValidationError(`Unknown option "${flagOf(flag)}".${didYouMean("option", flagOf(flag), known)}`);
}
