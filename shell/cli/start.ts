/**
 * The `start` and `shell` commands. `start` runs a local cluster and opens an interactive prompt for it. `shell` opens
 * the prompt for a cluster that is already running, or for a stopped store.
 *
 * @module
 */
import { permittedVariable, shellWord } from "../../raft/internal.ts";
import { isDataDirectory } from "../../raft/internal_node.ts";
import type { Command } from "../common/command.ts";
import { CommandFailed } from "../common/failure.ts";
import { printPages } from "../commands/local_nodes.ts";
import { runBatch } from "../repl/line_runner.ts";
import { LocalCluster } from "../process/local_cluster.ts";
import type { Output } from "../common/output.ts";
import { palette } from "../common/render.ts";
import { History, historyFile } from "../repl/history.ts";
import { type Announcer, type ReplEvents, runRepl } from "../repl/repl.ts";
import { onTermination, Termination } from "../process/signals.ts";
import { withShell } from "../common/session.ts";
import {
  type ClusterTarget,
  dataOption,
  readCheckedTls,
  readIdentity,
  readTimeout,
  targetOptions,
  timeoutOption,
} from "../common/target.ts";
import { withTarget } from "./open_target.ts";

/** The `start` command. */
export const startCommand: Command<Output> = {
  name: "start",
  description: "Run three local nodes and open a shell; without a terminal, commands come from standard input.",
  options: [
    ["--data <directory:file>", "Where the nodes keep their data and logs", { default: "./balsa-data" }],
    ["--port <port:integer>", "Port of the first node; busy ports are skipped", { default: 7001 }],
    timeoutOption,
  ],
  async run(output, flags) {
    const dataDir = flags.directory("data");
    const announcer: Announcer = { announce: (text) => output.note(text) };
    // `readIdentity()` refuses an access token if it would be sent to another machine without TLS. All nodes run on
    // this machine, so there are no server addresses to check, and the list is empty.
    const { token } = readIdentity(flags, []);
    const tls = readCheckedTls(flags);
    const target = { timeoutMs: readTimeout(flags), tls, token, output };
    const firstPort = flags.neededInteger("port", 1, 65_535);
    await refuseInsideStore(dataDir, "n1");
    output.note(palette(output.colors).faint("Starting three nodes; waiting for them to open their data and ports"));
    await using cluster = await LocalCluster.start({
      dataDir,
      firstPort,
      tls,
      onLost: ({ settings: { id }, logFile }) =>
        announcer.announce(`Node ${id} exited unexpectedly; see ${logFile}. To start it again, type: restart ${id}`),
    });
    const leave = stopOnSignal(cluster);
    if (output.isTerminal) greet(output, cluster, dataDir);
    return await runShell({ ...target, servers: cluster.servers, localNodes: cluster }, { leave, announcer });
  },
};

/** The `shell` command. */
export const shellCommand: Command<Output> = {
  name: "shell",
  description: "Open a shell on a running cluster or a stopped store.",
  details: [
    "Put straight quotes around the whole value. A curly quote that starts a word,",
    "or any quote after `=`, `:`, `,` or an opening bracket, must close within that",
    "word. Otherwise the command is refused, with all lines up to the closing quote.",
    "",
    "Between double quotes, the prompt reads `\\u001b` as in JSON. It refuses `\\b`",
    "and `\\f`: write `\\u0008` and `\\u000c`, or use single quotes for a pattern.",
    "",
    "Flags can come first, as in `put --ttl 1h a b`. A key or a value that looks",
    "like a flag needs `--` before it: `put -- a --json`.",
  ],
  options: [...targetOptions, dataOption],
  // Each command has the whole timeout, however long the shell has waited for a node.
  run: (output, flags) => withTarget(flags, output, (target) => runShell({ ...target, timeoutMs: readTimeout(flags) })),
};

/**
 * Throws if a new local cluster would be created inside a node's directory, where it would pass for that node's store.
 * One that an earlier release has created there, as the directory of `firstNode` shows, still starts.
 */
export async function refuseInsideStore(dataDir: string, firstNode: string): Promise<void> {
  if (!await isDataDirectory(dataDir) || await isDataDirectory(`${dataDir}/${firstNode}`)) return;
  throw new CommandFailed(
    `Cannot start a new cluster in ${dataDir}: it is the data directory of a node. Choose another directory, or open ` +
      `this one with: balsa shell --data ${shellWord(dataDir)}`,
  );
}

/**
 * Installs a signal handler: on a termination signal, the process stops the cluster and exits. The returned
 * `AbortSignal` is aborted before the cluster stops, so that the prompt can close and restore the terminal mode.
 */
export function stopOnSignal(cluster: { stop(): Promise<void> }): AbortSignal {
  const leave = new AbortController();
  onTermination((exitCode) => {
    leave.abort();
    void cluster.stop().finally(() => Deno.exit(exitCode));
  });
  return leave.signal;
}

/** Runs the shell until the user exits or the input ends. Returns the exit code. */
export async function runShell(target: ClusterTarget, events: ReplEvents | null = null): Promise<number> {
  return await withShell(target, async (context) => {
    if (!Deno.stdin.isTerminal() || !target.output.isTerminal) return await runBatch(context, Deno.stdin.readable);
    const colors = palette(target.output.colors);
    // A shell that has started its own nodes has named them already.
    if (events === null) target.output.note(colors.faint(describeTarget(target)));
    target.output.note(colors.faint("Type help for the commands, Ctrl-D to leave."));
    const history = History.open(historyFile(permittedVariable));
    if (events !== null) return await runRepl(context, history, events);
    // The prompt must close before the process exits, to restore the terminal mode.
    using termination = new Termination();
    const announcer: Announcer = { announce: (text) => target.output.note(text) };
    return await runRepl(context, history, { leave: termination.signal, announcer }) || termination.exitCode;
  });
}

function describeTarget({ servers, offline }: ClusterTarget): string {
  if (offline === undefined) return `Servers: ${servers.join(", ")}`;
  return `Store: ${offline.directory} (no other program can open it until you leave)`;
}

function greet(output: Output, cluster: LocalCluster, dataDir: string): void {
  const colors = palette(output.colors);
  const nodes = cluster.children.map((child) => `${child.settings.id} ${child.settings.listen}`).join(", ");
  // With the default ports, each line fits in 80 columns, so that no address is broken.
  output.note(`${colors.strong("Balsa")} is running: ${nodes}`);
  printPages(output, cluster);
  output.note(colors.faint(`Data and logs: ${dataDir}`));
  // `deno task` sets INIT_CWD. Its user has a clone, and may not have installed `balsa`.
  const isTask = permittedVariable("INIT_CWD") !== undefined &&
    /^file:.*\/shell\/main\.ts$/.test(Deno.mainModule);
  output.note(colors.faint(`Connect: ${isTask ? "deno task" : "balsa"} shell --servers ${cluster.servers.join(",")}`));
  // Not n1, which serves the pages above.
  output.note(colors.faint("To see a failover: leader transfer n3, stop n3, status, restart n3"));
}
