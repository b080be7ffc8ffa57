/**
 * How a group's leader runs the tasks that it shares with a plain store.
 *
 * @module
 */
import type { ExpiryBudget } from "../../machine/expiry.ts";
import { LeaderTasks } from "../../server/leader_tasks.ts";
import { proposeAll } from "../../server/lease_expirer.ts";
import type { GroupReplica } from "./service.ts";
import type { GroupCommand } from "../commands.ts";
import type { GroupLeader } from "./group_leader.ts";
import type { ShardGroupMachine } from "../machine/machine.ts";
import type { Clock } from "../../../raft/common/ports/clock.ts";

/** Returns the tasks of a group. One of them expires the leases, locks and keys of all shards that it serves. */
export function groupTasks(
  machine: ShardGroupMachine,
  replica: GroupReplica,
  leader: GroupLeader,
  clock: Clock,
): LeaderTasks {
  const submit = (command: GroupCommand, onSettled: () => void): void =>
    replica.submitDecoded(command, machine.commandCodec.encode(command), onSettled);
  return new LeaderTasks({
    clock,
    isLeader: () => leader.leads,
    versions: {
      due: () => machine.versionToKeep,
      propose: (above, onSettled) => submit({ kind: "versions", above }, onSettled),
    },
    expiry: {
      machine,
      service: replica,
      propose(nowMs, budget, onSettled) {
        // In each term, the group executes no commands for shards until its leader has checked for a newer
        // configuration. Until then, propose nothing.
        proposeAll(machine.isOpenIn(leader.term) ? expiryCommands(machine, nowMs, budget) : [], submit, onSettled);
      },
    },
  });
}

function expiryCommands(machine: ShardGroupMachine, nowMs: number, budget: ExpiryBudget): GroupCommand[] {
  const serving = [...machine.state.serving];
  // Only a limited number of keys may expire at a time, and all shards share that budget. The shard with the earliest
  // expiry comes first, so that no shard starves when the budget runs out.
  const expired = serving.filter(([, hosted]) => hosted.nextExpiryMs(nowMs) <= nowMs)
    .sort(([, left], [, right]) => left.nextExpiryMs(0) - right.nextExpiryMs(0));
  // If nothing has expired, the expirer only needs a log entry that records the current time. A command for any shard
  // will do.
  const due = expired.length > 0 ? expired : serving.slice(0, 1);
  return due.flatMap(([shard, { store, offsetMs }]) =>
    store.expiryOperations(nowMs + offsetMs, budget).map((operation): GroupCommand => (
      { kind: "shard", shard, command: { kind: "plain", commands: [operation] } }
    ))
  );
}
