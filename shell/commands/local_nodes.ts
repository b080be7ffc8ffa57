/**
 * The `stop` and `restart` commands. They control the local nodes that `balsa start` runs, so that users can watch a
 * failover.
 *
 * @module
 */
import { UsageError } from "../common/failure.ts";
import type { Output } from "../common/output.ts";
import type { ShellCommand, ShellContext } from "../common/session.ts";
import type { LocalNodes } from "../common/target.ts";
import { currentLeader } from "./members.ts";

const onNode = {
  arguments: "<node:string:node>",
  usage: "<node>",
  choices: { node: ["leader", "n1", "n2", "n3"] },
  needsLocalNodes: true,
} as const;

/** The `stop` and `restart` commands. */
export const localNodeCommands: readonly ShellCommand[] = [
  {
    ...onNode,
    name: "stop",
    description: "Stop a node; stop leader shows a failover",
    options: [["--kill", "Send SIGKILL, which is like a crash"]],
    async run(context, flags, [name = ""]) {
      const { nodes, id } = await findNode(context, "stop", name);
      const servedPages = nodes.pages?.id === id;
      await nodes.stopNode(id, { kill: flags.isSet("kill") });
      if (servedPages && context.output.isTerminal) printPages(context.output, nodes);
      report(context, nodes, `${id} is stopped`);
    },
  },
  {
    ...onNode,
    name: "restart",
    description: "Start a node again with its data; a running node is stopped first",
    async run(context, _flags, [name = ""]) {
      const { nodes, id } = await findNode(context, "restart", name);
      await nodes.restartNode(id);
      report(context, nodes, `${id} is running`);
    },
  },
];

/** Prints the addresses of a running node's web pages. */
export function printPages(output: Output, { pages }: LocalNodes): void {
  if (pages === null) return;
  output.note(`Status page: http://${pages.status}`);
  if (pages.api === undefined) return;
  output.note(`Key browser: http://${pages.api}`);
  output.note(`HTTP API: curl -X PUT -d blue http://${pages.api}/v1/kv/color`);
}

/** Returns the nodes that this shell has started, and the one that `name` stands for: an id, or "leader". */
async function findNode(context: ShellContext, verb: string, name: string): Promise<{ nodes: LocalNodes; id: string }> {
  const { localNodes } = context;
  if (localNodes === undefined) {
    throw new UsageError(`Cannot ${verb} ${name}: only the shell of balsa start controls its nodes`);
  }
  const id = name === "leader" ? (await currentLeader(context)).name : name;
  if (localNodes.ids.includes(id)) return { nodes: localNodes, id };
  throw new UsageError(`Cannot ${verb} ${JSON.stringify(id)}: the nodes are ${localNodes.ids.join(", ")}`);
}

function report({ output }: ShellContext, { ids, stoppedIds }: LocalNodes, result: string): void {
  if (!output.isTerminal) return;
  const running = ids.length - stoppedIds.length;
  const effect = running > ids.length / 2 ? "" : `, so calls wait for a majority; type: restart ${stoppedIds[0]}`;
  output.result(`${result}; ${running} of ${ids.length} nodes ${running === 1 ? "is" : "are"} up${effect}`);
}
