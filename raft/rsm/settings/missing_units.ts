/**
 * Warns about a plain number (a number without a unit) if the user probably had a larger unit in mind. For example,
 * `--upgrade-after 60` means 60 ms, but the user probably meant 60 s. Such numbers stay valid, because scripts rely on
 * them.
 *
 * @module
 */
import { dashed, type Flags } from "./flags.ts";

/**
 * When to warn about an option. `plain` is the unit that a plain number has, and `meant` is the unit that the user may
 * have meant. Only numbers less than `below` cause a warning.
 */
type Doubt = readonly [plain: string, meant: string, below: number];

/** The options that can cause a warning. */
const doubts = {
  upgradeAfter: ["ms", "s", Infinity],
  backupEvery: ["ms", "s", Infinity],
  apiRetention: ["ms", "s", Infinity],
  lease: ["ms", "s", 1_000],
  ttl: ["ms", "s", Infinity],
  timeout: ["ms", "s", 100],
  maxRaftState: ["B", "MiB", 1_000],
} as const satisfies Record<string, Doubt>;

/**
 * Checks `text`, which is the value of the option `kind`. Returns one warning or none. `what` is the name of the option
 * as the warning shows it.
 */
export function missingUnit(what: string, text: string, kind: keyof typeof doubts): string[] {
  const [plain, meant, below] = doubts[kind];
  const number = Number(text.replaceAll("_", ""));
  if (!(number > 0 && number < below)) return [];
  const risk = kind === "upgradeAfter" ? ". Once that time has passed, the upgrade cannot be undone" : "";
  return [
    `balsa: ${what} ${text} has no unit, so it means ${text} ${plain}; write ${text}${meant} or ${text}${plain}${risk}`,
  ];
}

/** Returns the warnings about a command's options. */
export function missingUnits(flags: Flags): string[] {
  const kinds = Object.keys(doubts) as (keyof typeof doubts)[];
  return kinds.flatMap((kind) => missingUnit(`--${dashed(kind)}`, flags.text(kind) ?? "", kind));
}
