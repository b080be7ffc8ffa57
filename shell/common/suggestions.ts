/**
 * Suggests Balsa's equivalent when the user types a command of another CLI: redis-cli, etcdctl, psql and Unix shells.
 *
 * @module
 */
import { didYouMean, UsageError } from "./failure.ts";

/** Aliases that the prompt accepts. A real command takes precedence over an alias of the same name. */
const aliases: ReadonlyMap<string, string> = new Map(Object.entries({
  "?": "help",
  "\\?": "help",
  "\\h": "help",
  man: "help",
  quit: "exit",
  q: "exit",
  "\\q": "exit",
  ":q": "exit",
  ":q!": "exit",
  bye: "exit",
  logout: "exit",
}));

/** Balsa's commands, each with its equivalents in other CLIs. */
const equivalents: Readonly<Record<string, readonly string[]>> = {
  "put": ["set", "mset", "write", "store", "insert", "update", "echo"],
  "cas": ["getset"],
  "cas --absent": ["setnx"],
  "get": ["cat", "read", "fetch", "exists", "strlen"],
  "get --json": ["type"],
  "scan": ["keys", "list", "find", "select", "\\d", "\\dt", "\\l"],
  "ls": ["dir"],
  "expire": ["pexpire"],
  "expire KEY never": ["persist"],
  "scan --count": ["dbsize", "count"],
  "sizes": ["du", "size", "memory"],
  "del": ["delete", "rm", "remove", "unlink", "drop"],
  "del --prefix": ["flushall", "flushdb"],
  "incr": ["incrby", "decrby", "inc"],
  "incr KEY -1": ["decr"],
  "ttl": ["pttl"],
  "lock": ["elect"],
  "locks release": ["unlock"],
  "watch": ["subscribe", "psubscribe", "monitor", "tail"],
  "txn": ["multi", "exec", "begin", "eval", "transaction"],
  "status": ["info", "ping", "endpoint", "health", "role"],
  "status --wide": ["version"],
  "member list": ["cluster", "members", "nodes"],
  "token list": ["acl"],
  "token add": ["user"],
  "stop": ["kill", "crash"],
  "clear": ["cls"],
  "balsa shell --token": ["auth"],
  "balsa snapshot save": ["save", "bgsave"],
};

/** Commands of other CLIs that have no direct equivalent. */
const explanations: readonly (readonly [words: RegExp, explanation: string])[] = [
  [
    /^p?expireat$|^p?setex$/,
    "to make a key expire, type: put KEY VALUE --ttl 60s",
  ],
  [
    /^(?:h|l|r|s|z|x)(?:set|get|getall|mset|push|pop|add|del|rem|range|card|len)$/,
    "a value is a string; store JSON, or use a separate key for each part",
  ],
];

/** Commands of `balsa` that the prompt does not have. */
const commandLineOnly = new Set([
  "call",
  "connect",
  "demo",
  "disk",
  "jobs",
  "mapreduce",
  "node",
  "shards",
  "shell",
  "snapshot",
  "start",
  "state",
  "tls",
]);

/**
 * Normalizes the words typed at the prompt. `known` holds the command names, such as "member" and "member list". The
 * command name is case-insensitive. A leading `$`, `balsa>` or `balsa`, as in a line pasted from the documentation, is
 * removed.
 */
export function normalizeWords(words: readonly string[], known: ReadonlySet<string>): readonly string[] {
  const [first = "", ...rest] = words;
  if (rest.length > 0 && /^(?:\$|balsa>?)$/.test(first)) return normalizeWords(rest, known);
  const [second = ""] = rest;
  const both = `${first} ${second}`.toLowerCase();
  if (!known.has(`${first} ${second}`) && known.has(both)) return [...both.split(" "), ...rest.slice(1)];
  if (known.has(first)) return words;
  // psql ends every line with a semicolon.
  const plain = (rest.length === 0 ? first.replace(/;$/, "") : first).toLowerCase();
  const name = known.has(plain) ? plain : aliases.get(plain);
  return name === undefined ? words : [name, ...rest];
}

/**
 * Suggests a replacement for the unknown command `name`. Returns a suffix for the error message, or "" if there is no
 * suggestion.
 */
export function suggestionFor(name: string, [word = ""]: readonly string[] = []): string {
  if (name === "start" && /^n\d$/.test(word)) return `: to start a stopped node, type restart ${word}`;
  const other = Object.entries(equivalents).find(([, names]) => names.includes(name.toLowerCase()))?.[0];
  // Redis selects keys by pattern, whereas Balsa selects them by prefix.
  const prefix = other === "scan" && /^[^*?[]+\*$/.test(word) ? `, as in: scan --prefix ${word.slice(0, -1)}` : "";
  if (other !== undefined) return `: Balsa's equivalent is "${other}"${prefix}`;
  const explanation = explanations.find(([words]) => words.test(name.toLowerCase()))?.[1];
  if (explanation !== undefined) return `: ${explanation}`;
  return commandLineOnly.has(name)
    ? `: it is not available at the prompt; leave with exit, and type balsa ${name}`
    : "";
}

/** Returns the error for a command that does not exist. */
export function unknownCommand(name: string, known: Iterable<string>, words: readonly string[] = []): UsageError {
  // Text pasted from a web page can contain special spaces that do not separate words.
  const suggestion = (/\s/.test(name) ? ": it contains a special space character" : suggestionFor(name, words)) ||
    didYouMean(name.toLowerCase(), known).replace(/^ /, "; ");
  return new UsageError(`Unknown command "${name}"${suggestion}`);
}
