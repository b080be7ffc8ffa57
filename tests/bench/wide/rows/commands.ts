/**
 * The commands of a release's `balsa.js`, from their start to their exit, beside other programs in the same shell.
 *
 * @module
 */
import { writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { shellWord } from "../../../../raft/common/errors/advice.ts";
import { outputOf } from "../../peers/processes.ts";
import { type Group, keyOf, lazy, type Row, single, times, type Turn } from "../row.ts";
import { newDirectory, remote, requireDeno, server, sized } from "../host.ts";

const directory = lazy(newDirectory);

/** Runs a line of the shell in {@link directory}. */
function shell(line: string): Promise<string> {
  return outputOf("bash", ["-o", "pipefail", "-c", `{ ${line}; } > /dev/null`], { cwd: directory() });
}

/** A turn that runs `line`, after the untimed line `before`. */
function run(items: number, line: string, before = ":"): Turn {
  return single(items, () => shell(line), () => shell(before));
}

function writeLines(name: string, count: number, lineAt: (at: number) => string): void {
  writeFileSync(`${directory()}/${name}`, `${times(count, lineAt).join("\n")}\n`);
}

const command = lazy(async () => {
  requireDeno();
  return (await server("balsa")).map(shellWord).join(" ");
});

/** The command, for one node. */
const client = lazy(async () => {
  const balsa = await command();
  return `BALSA_SERVERS=${(await server("node")).addresses.join()} ${balsa}`;
});

const valkeyCli = async (): Promise<string> => `valkey-cli -p ${(await server("valkey")).port}`;

function pipedRow(balsaVerb: string, valkeyVerb: string, value: string): Row {
  return ["valkey-cli", async () => {
    const balsa = await client();
    const valkey = await valkeyCli();
    const lines = sized(2_000);
    writeLines("balsa.txt", lines, (at) => `${balsaVerb} ${keyOf(at % 1_000, "warm/")} ${value}`);
    writeLines("valkey.txt", lines, (at) => `${valkeyVerb} ${keyOf(at % 1_000, "warm/")} ${value}`);
    return [run(lines, `${balsa} shell < balsa.txt`), run(lines, `${valkey} < valkey.txt`)];
  }];
}

const rowCount = (): number => sized(200_000);
const importCsv = "sqlite3 db 'create table kv (key primary key, value) without rowid' '.import --csv rows.csv kv'";

const withCsv = lazy(async () => {
  await server("sqlite3");
  const balsa = await client();
  writeLines("rows.csv", rowCount(), (at) => `${keyOf(at, "r/")},${at}-${"v".repeat(60)}`);
  return balsa;
});

const imported = lazy(async () => {
  const balsa = await withCsv();
  await shell(`${balsa} import rows.csv && rm -f db && ${importCsv}`);
  return balsa;
});

function outputRow(peer: string, balsaWords: string, sqliteWords: string): Row {
  return [peer, async () => {
    const balsa = await imported();
    const clean = "rm -f copy";
    return [run(rowCount(), `${balsa} ${balsaWords}`, clean), run(rowCount(), `sqlite3 db ${sqliteWords}`, clean)];
  }];
}

export const cli: Group = {
  get: ["etcdctl", async () => {
    const balsa = await client();
    await server("etcdctl");
    return [run(1, `${balsa} get warm`), run(1, `ETCDCTL_API=3 etcdctl --endpoints ${await server("etcd")} get warm`)];
  }],
  pipedGet: pipedRow("get", "get", ""),
  pipedPut: pipedRow("put", "set", "v"),
  scan: outputRow("sqlite3", "scan --prefix r/", "'select * from kv'"),
  export: outputRow("sqlite3 -json", "export", "-json 'select * from kv'"),
  backup: outputRow("sqlite3 .backup", "snapshot save copy", "'.backup copy'"),
  importCsv: ["sqlite3 .import", async () => {
    const balsa = await withCsv();
    const clerk = await remote();
    return [
      single(rowCount(), () => shell(`${balsa} import rows.csv`), () => clerk.deletePrefix("r/")),
      run(rowCount(), importCsv, "rm -f db"),
    ];
  }],
};

/** The sample's word count of four files. Some of their 200,000 words are much more frequent than others. */
function wordCountRow(wordCount: () => number): Row {
  return ["tr | sort | uniq -c", async () => {
    const balsa = await command();
    let state = 1;
    const word = (): string => {
      state = state * 48_271 % 0x7fffffff;
      const digits = Math.floor(200_000 ** (state / 0x7fffffff)).toString(26);
      return `${digits.replace(/\d/g, (digit) => "qrstuvwxyz"[Number(digit)] ?? "")}ing`;
    };
    for (const file of [0, 1, 2, 3]) writeLines(`${file}.txt`, wordCount() / 40, () => times(10, word).join(" "));
    const job = shellWord(fileURLToPath(new URL("../../../../mapreduce/samples/word_count.ts", import.meta.url)));
    return [
      run(1, `${balsa} mapreduce run --job ${job} --input '*.txt' --output out`, "rm -rf out"),
      run(1, "export LC_ALL=C; cat *.txt | tr ' ' '\\n' | sort | uniq -c > counts"),
    ];
  }];
}

/** An item is the whole job. */
export const mapReduce: Group = {
  small: wordCountRow(() => 20_000),
  large: wordCountRow(() => sized(5_000_000, 40)),
};
