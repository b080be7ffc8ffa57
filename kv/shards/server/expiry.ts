/**
 * Expires the leases, locks and keys of a group's shards.
 *
 * @module
 */
import type { ExpiryBudget } from "../../machine/expiry.ts";
import { LeaseExpirer, proposeAll } from "../../server/leader_tasks.ts";
import type { GroupReplica } from "./service.ts";
import type { GroupCommand } from "../commands.ts";
import { ShardGroupMachine } from "../machine/machine.ts";
import type { Clock } from "../../../raft/common/ports/clock.ts";

/** Starts a single {@link LeaseExpirer} for the leases, locks and keys of all shards that a group serves. */
export function startLeaseExpirer(machine: ShardGroupMachine, replica: GroupReplica, clock: Clock): LeaseExpirer {
  const submit = (command: GroupCommand, onSettled: () => void): void =>
    replica.submitDecoded(command, machine.commandCodec.encode(command), onSettled);
  const propose = (nowMs: number, budget: ExpiryBudget, onSettled: () => void): void => {
    // In each term, the group executes no commands for shards until its leader has checked for a newer configuration.
    // Until then, propose nothing.
    const isOpen = machine.isOpenIn(replica.node.readableState.currentTerm);
    const serving = isOpen ? [...machine.state.serving] : [];
    // Only a limited number of keys may expire at a time, and all shards share that budget. The shard with the earliest
    // expiry comes first, so that no shard starves when the budget runs out.
    const expired = serving.filter(([, hosted]) => hosted.nextExpiryMs(nowMs) <= nowMs)
      .sort(([, left], [, right]) => left.nextExpiryMs(0) - right.nextExpiryMs(0));
    // If nothing has expired, the expirer only needs a log entry that records the current time. A command for any shard
    // will do.
    const due = expired.length > 0 ? expired : serving.slice(0, 1);
    const commands = due.flatMap(([shard, { store, offsetMs }]) =>
      store.expiryOperations(nowMs + offsetMs, budget).map((operation): GroupCommand => (
        { kind: "shard", shard, command: { kind: "plain", commands: [operation] } }
      ))
    );
    proposeAll(commands, submit, onSettled);
  };
  return new LeaseExpirer({ machine, service: replica, propose, clock });
}
