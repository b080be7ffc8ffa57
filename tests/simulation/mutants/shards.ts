/**
 * Bugs in the sharded store: how shards move between groups, and how clients follow them.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";
import { storeMutants } from "./shard_stores.ts";
import { transferMutants } from "./shard_transfers.ts";

const group = "kv/shards/machine/machine.ts";
const copies = "kv/shards/machine/state.ts";
const snapshot = "kv/shards/machine/snapshot.ts";
const service = "kv/shards/server/service.ts";
const sessions = "raft/service/server/sessions.ts";
const controller = "kv/shards/client/controller.ts";
const mover = "kv/shards/server/mover.ts";
const watch = "kv/shards/server/configuration_watch.ts";
const router = "kv/shards/client/router.ts";
const reader = "kv/shards/machine/state.ts";
const configurations = "kv/shards/config.ts";
const rulesOfController = "kv/shards/controller/state.ts";
const keptByController = "kv/shards/controller/configurations.ts";
const formerOwners = "kv/shards/machine/state.ts";
const losses = "kv/shards/machine/status.ts";

const rules = "rules of shards/machine/machine.ts";

const mutants: readonly Omit<Mutant, "swarm">[] = [
  {
    name: "gained-shard-served-at-once",
    origin: rules,
    file: group,
    find: "      this.#state.gaining.set(shard, new GainingShard(source, [], this.#options));\n",
    replace: "      this.#arrived(shard, new HostedShard(this.#options), []);\n",
    whyItMatters: "the new owner serves an empty shard",
    provokes: ["linearizability"],
  },
  {
    name: "lost-shard-served-on",
    origin: "rule 2 of shards/machine/machine.ts",
    file: group,
    find: "    serving.delete(shard);\n",
    replace: "",
    whyItMatters: "two groups execute commands for one shard",
  },
  {
    name: "lost-shard-still-read",
    origin: "rule 2 of shards/machine/machine.ts",
    file: group,
    find: "    return this.#state.serving.get(shard)?.query(queries) ?? null;\n",
    replace: "    const lost = [...this.#state.frozen.values()].find((copy) => copy.shard === shard)?.hosted;\n" +
      "    return (this.#state.serving.get(shard) ?? lost)?.query(queries) ?? null;\n",
    whyItMatters: "a read at the former owner misses what the new owner has written",
  },
  {
    name: "later-change-forgotten",
    origin: "rule 1 of shards/machine/machine.ts",
    file: group,
    find: "      incoming.later.push(change);\n",
    replace: "",
    whyItMatters: "a shard that should be passed on stays with the group that received it",
  },
  {
    name: "next-configuration-waits-for-all-shards",
    origin: "rule 1 of shards/machine/machine.ts",
    file: watch,
    find: "      while (leader.leads) {\n",
    replace: "      while (leader.leads && machine.state.gaining.size === 0) {\n",
    whyItMatters: "a dead group blocks the moves of other groups' shards in later configurations",
  },
  {
    name: "dead-group-has-all-slots",
    origin: "a past failure: with one group dead and two leaving, no key of the live groups could be read",
    file: mover,
    find: "if (!attempts.begin(group, name)) return;",
    replace: "if (!attempts.begin(noGroup, name)) return;",
    also: [{
      file: mover,
      find: "attempts.end(group, name, end);",
      replace: "attempts.end(noGroup, name, end);",
    }],
    whyItMatters: "shards of live groups wait for a dead group",
  },
  {
    name: "later-changes-not-in-the-snapshot",
    origin: "a snapshot holds the whole state (Raft section 7)",
    file: snapshot,
    find: "copy.later.map(changeToCbor)",
    replace: "copy.later.slice(0, 0).map(changeToCbor)",
    whyItMatters: "a replica that restores a snapshot keeps a shard that the others pass on",
  },
  {
    name: "configuration-skipped",
    origin: "rule 1 of shards/machine/machine.ts",
    file: group,
    find: "    if (next.number !== (before === null ? 0 : before.number + 1))",
    replace: "    if (next.number < (before === null ? 0 : before.number + 1))",
    also: [{
      file: watch,
      find: "    const number = configuration === null ? 0 : configuration.number + 1;\n",
      replace: "    let number = configuration === null ? 0 : configuration.number + 1;\n" +
        "    if (number > 0 && await controller.at(number + 1, { timeoutMs: 4 * askTimeoutMs }) !== null) number++;\n",
    }],
    whyItMatters: "a group skips a configuration, and so never freezes a shard that another group requests",
  },
  {
    name: "dropped-before-it-is-whole",
    origin: "rule 3 of shards/machine/machine.ts",
    file: group,
    find: '      case "more":\n        return accepted;\n',
    replace: '      case "more": {\n' +
      "        obligations.set(copyKey(chunk), { shard, ...incoming.source });\n" +
      "        return accepted;\n      }\n",
    whyItMatters: "the former owner drops the only copy while it is in transit",
  },
  {
    name: "drop-of-another-copy",
    origin: "rule 3 of shards/machine/machine.ts",
    file: group,
    find: "    if (dropped !== null) this.histories.keep(name.shard, dropped.store.history);\n",
    replace:
      "    for (const [key, one] of this.#state.frozen) if (one.shard === name.shard) this.#state.frozen.delete(key);\n",
    whyItMatters: "the confirmation of an old move drops the copy that a new move needs",
  },
  {
    name: "sequence-begun-anew",
    origin: "thesis 6.3: ids of sessions are unique",
    file: sessions,
    find: "        this.#sequence = head.sequence;\n",
    replace: "",
    whyItMatters: "a session opened after the move reuses the id of an earlier session",
  },
  {
    name: "sessions-left-behind",
    origin: "thesis 6.3: the sessions are a part of the state",
    file: sessions,
    find: "        this.#sessions = table;\n",
    replace: "        this.#sessions = this.emptyTable();\n",
    whyItMatters: "a call that is retried after its shard has moved is not deduplicated",
  },
  {
    name: "late-command-executed-again",
    origin: "thesis 6.3: a command whose result the client has acknowledged is never executed again",
    file: sessions,
    find: "if (command === null || serial < session.lowestSerial) results.push(null);",
    replace: "if (command === null) results.push(null);",
    whyItMatters: "a delayed request is executed again after its result was discarded",
    provokes: ["exactly-once"],
  },
  {
    name: "piece-taken-outside-the-log",
    origin: "everything that happens to a shard is a command in the group's log (shards/machine/machine.ts)",
    file: mover,
    find: "      const result = await leader.execute(",
    replace: '      if (typeof answer !== "string") incoming.take(answer, Infinity);\n' +
      "      const result = await leader.execute(",
    whyItMatters: "the leader applies a chunk twice, so its copy of the shard differs from the followers' copies",
  },
  {
    name: "last-piece-taken-for-all",
    origin: "rule 4 of shards/machine/machine.ts",
    file: reader,
    find: "    this.#fill(1);\n    this.#latest =",
    replace: "    this.#latest =",
    whyItMatters: "a shard is truncated at the end of a slice",
  },
  {
    name: "coming-pieces-not-in-the-snapshot",
    origin: "a snapshot holds the whole state (Raft section 7)",
    file: snapshot,
    find: "      content: copy.chunks,\n",
    replace: "      content: [],\n",
    whyItMatters: "a replica that restores a snapshot lacks the chunks received so far",
  },
  {
    name: "lost-shards-not-in-the-snapshot",
    origin: "a snapshot holds the whole state (Raft section 7)",
    file: snapshot,
    find: "    ...[...frozen.values()].sort(byName).map(",
    replace: "    ...[...frozen.values()].filter(({ shard }) => shard < 0).sort(byName).map(",
    whyItMatters: "a group that restarts no longer has the shard that the new owner must fetch",
  },
  {
    name: "obligations-not-in-the-snapshot",
    origin: "a snapshot holds the whole state (Raft section 7)",
    file: snapshot,
    find: "    ...[...obligations.values()].sort(byName).map(",
    replace: "    ...[...obligations.values()].filter(({ shard }) => shard < 0).sort(byName).map(",
    whyItMatters: "former owners are never notified that they can drop their copies",
  },
  {
    name: "fetch-from-who-is-behind",
    origin: "rule 1 of shards/machine/machine.ts",
    file: group,
    find: '    if (configuration === null || this.number < Math.max(since, name.frozenAt)) return "behind";\n' +
      "    const copy = this.#reassigned(name);\n",
    replace: '    if (configuration === null) return "behind";\n' +
      "    const early = this.#state.serving.get(name.shard);\n" +
      "    const copy = this.#reassigned(name) ??\n" +
      "      (this.number < name.frozenAt && early !== undefined ? { ...name, to: 0, hosted: early } : undefined);\n",
    whyItMatters: "a replica that has not applied the configuration hands out a shard that is still changing",
  },
  {
    name: "oldest-copy-given",
    origin: "rule 3 of shards/machine/machine.ts",
    file: group,
    find: "    if (copy !== undefined) {\n      const { to } = copy;\n",
    replace: "    const oldest = [...this.#state.frozen.values()].find(({ shard }) => shard === name.shard);\n" +
      "    if (copy !== undefined && oldest !== undefined) return { ...oldest, ...name };\n" +
      "    if (copy !== undefined) {\n      const { to } = copy;\n",
    whyItMatters: "a shard that moved away twice reverts to its state at the first move",
  },
  {
    name: "drop-confirmed-unasked",
    origin: "rule 3 of shards/machine/machine.ts",
    file: mover,
    find: "isDone(reply) ? true as const : null",
    replace: "isDone(reply) ? true as const : true as const",
    whyItMatters: "a copy is kept forever if the first server contacted is not the leader",
  },
  {
    name: "elsewhere-taken-for-done",
    origin: "rule 2 of shards/machine/machine.ts",
    file: group,
    find: '      if (hosted === undefined) return { kind: "elsewhere", number: this.number };\n',
    replace: '      if (hosted === undefined && command.command.kind === "batch") {\n' +
      '        return { kind: "results", results: command.command.commands.map(() => 1) };\n      }\n' +
      '      if (hosted === undefined) return { kind: "elsewhere", number: this.number };\n',
    whyItMatters: "a write that follows the configuration change is acknowledged and then lost",
    focus: "moves",
  },
  {
    name: "key-of-another-shard-taken",
    origin: "a third-party client may map a key to the wrong shard",
    file: service,
    find: '    if (problem !== null) return respond(refusalReply({ kind: "badRequest", message: problem }));\n',
    replace: "",
    whyItMatters: "a write is acknowledged, but no other client will ever find it",
  },
  {
    name: "those-who-wait-not-told-of-a-move",
    origin: "Waiting.close in served_machine.ts",
    file: group,
    find: "    hosted.store.waiting.close();\n",
    replace: "",
    whyItMatters: "a watch misses all changes at the new owner",
    focus: "moves",
  },
  {
    name: "read-without-a-quorum",
    origin: "thesis 6.4",
    file: service,
    find: "replica.readWith({ shard, queries }, consistency, (outcome) => {",
    replace: 'replica.readWith({ shard, queries }, "stale", (outcome) => {',
    whyItMatters: "a lagging server, or a group that no longer owns the shard, serves stale reads",
  },
  {
    name: "configuration-never-looked-up-again",
    origin: "a client fetches the configuration again when its request is refused",
    file: router,
    find: '    this.#suspect(reply.number > (this.#configuration?.number ?? 0) ? "stale" : "suspect");\n',
    replace: "",
    whyItMatters: "a client never learns that its shard has moved",
  },
  {
    name: "change-without-a-comparison",
    origin: "several clients may change the configuration concurrently",
    file: keptByController,
    find: "    compare: [before],\n",
    replace: "    compare: number === 0 ? [before] : [],\n",
    whyItMatters: "two controllers write different configurations under one number",
  },
  {
    name: "abandoned-placement-forgotten",
    origin: "shards without a group keep their data",
    file: configurations,
    find: "  const abandoned = Object.keys(groups).length === 0 ? from.shards : null;\n",
    replace: "  const abandoned = from.shards.length === 0 ? from.shards : null;\n",
    whyItMatters: "after the last group has left, the next group starts with empty shards",
  },
  {
    name: "join-without-asking",
    origin: "a past failure: a wrong address took 51 of 256 shards out of service",
    file: controller,
    find: "if (options.asksServers === false)",
    replace: "if (options.asksServers !== true)",
    whyItMatters: "shards are assigned to a wrong address, which belongs to another group's server",
  },
  {
    name: "number-used-again",
    origin: "a past failure: reusing a group number with an empty directory stranded 128 shards",
    file: configurations,
    find: "!isSameOrSuccessor(cluster, before.clusterId)",
    replace: '!isSameOrSuccessor(cluster, "")',
    whyItMatters: "an empty group is asked for the shards that its predecessor held",
  },
  {
    name: "controller-takes-any-key",
    origin: "a past failure: the command `put shards/latest 99` stopped the cluster",
    file: rulesOfController,
    find: "one === null || isOwnWrite(one)) ? null : advice;",
    replace: "one === null || isOwnWrite(one)) ? null : null;",
    whyItMatters: "a client can write a configuration that no group can read",
  },
  {
    name: "given-up-group-serves-on",
    origin: "rule 6 of shards/machine/machine.ts",
    file: group,
    find: "    return this.#state.openTerm === term;\n",
    replace: "    return this.#state.openTerm <= term;\n",
    whyItMatters: "a returning group serves stale data, and accepts writes that no other group sees",
  },
  {
    name: "copy-for-a-group-that-was-given-up",
    origin: "rule 5 of shards/machine/machine.ts",
    file: group,
    find: "isGivenUp(configuration, to) && since < lastGivenUpAt(configuration)",
    replace: "isGivenUp(configuration, to) && since < 0",
    whyItMatters: "a returning group fetches the only copy and causes it to be dropped",
  },
  {
    name: "copy-before-the-lost-one-not-looked-for",
    origin: "if a group is lost before it has fetched a shard, the former owner still has that shard",
    file: formerOwners,
    find: "copy = (await gainOf(shard, copy, at)).source;",
    replace: "copy = (await gainOf(shard, copy, at)).source === null ? null : null;",
    whyItMatters: "a shard starts without data that another group still has",
  },
  {
    name: "ids-given-again-after-a-loss",
    origin: "thesis 6.3: ids of sessions are unique",
    file: copies,
    find: "    this.resumeAt(numbersPerMs * Math.max(this.clusterTimeMs, clusterTimeMs));\n",
    replace: "    this.resumeAt(0 * clusterTimeMs);\n",
    whyItMatters: "a client whose session was in the lost data now shares another client's session",
    focus: "losses",
  },
  {
    name: "copies-for-a-lost-group-kept-for-ever",
    origin: "rule 3 of shards/machine/machine.ts",
    file: mover,
    find: "      if (!isGivenUp(configuration, copy.to) && !this.#options.members.isContinuation) continue;\n",
    replace: "      if (copy.shard >= 0) continue;\n",
    whyItMatters: "the copy is kept forever, because no confirmation will ever arrive",
    focus: "losses",
  },
  {
    name: "copies-for-a-lost-group-dropped-too-soon",
    origin: "rule 3 of shards/machine/machine.ts",
    file: mover,
    find: 'one.shard === shard && one.state === "serving")',
    replace: "one.shard === shard)",
    whyItMatters: "a copy is dropped while the new owner is still waiting for it",
    focus: "losses",
  },
  {
    name: "loss-not-told",
    origin: "no acknowledged write is lost without a command that reports the loss",
    file: losses,
    find: "  return number >= newest.number && shards.some(",
    replace: "  return number >= 0 * newest.number || shards.some(",
    whyItMatters: "an operator accepts a loss without knowing its extent",
  },
  {
    name: "restored-controller-takes-changes-at-once",
    origin: "a past failure: a controller restored from an older backup made 91 of 200 keys unavailable",
    file: rulesOfController,
    find: "    if (!this.isAsking) return null;\n    const silent",
    replace: "    if (!this.isAsking || this.latest !== null) return null;\n    const silent",
    whyItMatters: "two configurations have the same number, and two groups fetch the same copy of a shard",
    focus: "restores",
  },
  {
    name: "lost-configurations-not-written-again",
    origin: "step 3 of shards/controller/state.ts",
    file: rulesOfController,
    find: "const missing = this.#missing(latest, answers);",
    replace: "const missing = this.#missing(latest, answers).slice(0, 0);",
    whyItMatters: "a group that was offline never learns where its shards went",
  },
  {
    name: "next-owner-after-a-gap-not-noted",
    origin: "rule 7 of shards/machine/machine.ts",
    file: group,
    find: "      if (copy !== undefined) frozen.set(key, { ...copy, to });\n",
    replace: "",
    whyItMatters: "the copy for a group that was given up is kept forever, and that group can still fetch it",
  },
  {
    name: "copy-for-whoever-asks",
    origin: "rule 7 of shards/machine/machine.ts",
    file: group,
    find: 'isGivenUp(configuration, to) ? copy : "another";',
    replace: "isGivenUp(configuration, to) ? copy : copy;",
    whyItMatters: "a group fetches another group's shard, based on a configuration that the controller has lost",
  },
  {
    name: "keyed-results-stay-behind",
    origin: "idempotency keys move with their shard",
    file: "kv/state/idempotency.ts",
    find: "return framesOf(this.#records.view());",
    replace: "return framesOf(new Records().view());",
    whyItMatters: "a write that is repeated after a shard move takes effect twice",
  },
  {
    name: "forgotten-group-serves-on",
    origin: "rule 9 of shards/machine/machine.ts",
    file: watch,
    find: "    await this.#close(problem);\n",
    replace: "",
    whyItMatters: "a group that was given up returns and does not discover that other groups own its shards",
  },
];

export const shardMutants: readonly Mutant[] = [...mutants, ...storeMutants, ...transferMutants].map((mutant) => ({
  ...mutant,
  swarm: "shards",
}));
