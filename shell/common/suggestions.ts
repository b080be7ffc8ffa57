/**
 * What hands type that know other shells: redis-cli, etcdctl, psql and those of Unix.
 *
 * @module
 */
import { didYouMean, UsageError } from "./failure.ts";

/** Words that mean the same here, where no command has the name. */
const sameCommands: Readonly<Record<string, string>> = {
  ...{ "?": "help", "\\?": "help", "\\h": "help", man: "help" },
  ...{ quit: "exit", q: "exit", "\\q": "exit", ":q": "exit", ":q!": "exit", bye: "exit", logout: "exit" },
};

/** Words of other shells, and the command that does that here. */
const otherCommands: Readonly<Record<string, string>> = {
  ...{ set: "put", mset: "put", write: "put", store: "put", insert: "put", update: "put", echo: "put" },
  ...{ setnx: "cas --absent", getset: "cas" },
  ...{ cat: "get", read: "get", fetch: "get", exists: "get", strlen: "get", type: "get --json" },
  ...{ keys: "scan", list: "scan", ls: "scan", dir: "scan", find: "scan", select: "scan", mget: "scan" },
  ...{ "\\d": "scan", "\\dt": "scan", "\\l": "scan" },
  ...{ dbsize: "scan --count", count: "scan --count", du: "sizes", size: "sizes", memory: "sizes" },
  ...{
    delete: "del",
    rm: "del",
    remove: "del",
    unlink: "del",
    drop: "del",
    flushall: "del --prefix",
    flushdb: "del --prefix",
  },
  ...{ incrby: "incr", decr: "incr KEY -1", decrby: "incr", inc: "incr" },
  ...{ ttl: "lease ttl", pttl: "lease ttl", elect: "lock" },
  ...{ subscribe: "watch", psubscribe: "watch", monitor: "watch", tail: "watch" },
  ...{ multi: "txn", exec: "txn", begin: "txn", eval: "txn", transaction: "txn" },
  ...{ info: "status", ping: "status", endpoint: "status", health: "status", role: "status", cluster: "member list" },
  ...{
    members: "member list",
    nodes: "member list",
    acl: "token list",
    user: "token add",
    auth: "balsa shell --token",
  },
  ...{ cls: "clear", version: "status --wide", save: "balsa snapshot save", bgsave: "balsa snapshot save" },
};

/** Words of other shells for which there is no single command. */
const explanations: readonly (readonly [words: RegExp, explanation: string])[] = [
  [
    /^p?expire(?:at)?$|^p?setex$/,
    'keys end with a lease: "lease grant 60s" prints its number, which put takes with --lease',
  ],
  [
    /^(?:h|l|r|s|z|x)(?:set|get|getall|mset|push|pop|add|del|rem|range|card|len)$/,
    "a value is a text; put JSON, or a key for each part",
  ],
];

/** Commands of `balsa` that the prompt does not have. */
const outside = new Set([
  "connect",
  "demo",
  "disk",
  "mapreduce",
  "node",
  "shards",
  "shell",
  "snapshot",
  "start",
  "tls",
]);

/**
 * Returns the words that are meant by what was typed at the prompt. `known` are the names of commands, such as "member" and "member
 * list". Capitals do not matter, nor does a prompt or the name `balsa` that was copied along.
 */
export function meantWords(words: readonly string[], known: ReadonlySet<string>): readonly string[] {
  const [first = "", ...rest] = words;
  if (rest.length > 0 && /^(?:\$|balsa>?)$/.test(first)) return meantWords(rest, known);
  const [second = ""] = rest;
  const both = `${first} ${second}`.toLowerCase();
  if (!known.has(`${first} ${second}`) && known.has(both)) return [...both.split(" "), ...rest.slice(1)];
  if (known.has(first)) return words;
  // psql ends every line with a semicolon.
  const plain = (rest.length === 0 ? first.replace(/;$/, "") : first).toLowerCase();
  const name = known.has(plain) ? plain : sameCommands[plain];
  return name === undefined ? words : [name, ...rest];
}

/** Returns what to type instead of a command that does not exist, as the end of a sentence; "" if nothing is known. */
export function suggestionFor(name: string, [word = ""]: readonly string[] = []): string {
  const other = otherCommands[name.toLowerCase()];
  // Redis has patterns where Balsa has prefixes.
  const prefix = other === "scan" && /^[^*?[]+\*$/.test(word) ? `, as in: scan --prefix ${word.slice(0, -1)}` : "";
  if (other !== undefined) return `: here it is "${other}"${prefix}`;
  const explanation = explanations.find(([words]) => words.test(name.toLowerCase()))?.[1];
  if (explanation !== undefined) return `: ${explanation}`;
  return outside.has(name) ? `: it is not one of the prompt; leave with exit, and type balsa ${name}` : "";
}

/** Returns the error for a command that does not exist. */
export function unknownCommand(name: string, known: Iterable<string>, words: readonly string[] = []): UsageError {
  // Text that is copied from a page can have spaces that do not divide words.
  const suggestion =
    (/\s/.test(name) ? ": there is a space in it that is not an ordinary one" : suggestionFor(name, words)) ||
    didYouMean(name.toLowerCase(), known).replace(/^ /, "; ");
  return new UsageError(`Unknown command "${name}"${suggestion}`);
}
