/**
 * The steps of a client's command on a server: authorize, check, split, propose and reply. Plain, sharded and
 * `replicate()` servers all call {@link execute}, once `Dispatcher.onRequest` (`serving_node.ts`) has admitted the request.
 *
 * @module
 */
import { doneToCbor, type Refusal, refusalReply } from "../../../wire/reply.ts";
import type { Respond } from "../../../wire/rpc_server.ts";
import type { MachineTypes } from "../machine_types.ts";
import type { ServiceRequest, SessionCommand } from "../protocol.ts";
import { listReply } from "../replies.ts";
import { tokensResult } from "../tokens.ts";
import type { Access } from "./access.ts";
import { isBatch, type Outcome, proposeParts, split } from "./batch_entries.ts";
import { expiryRefusal } from "./preflight.ts";
import type { Served } from "./requests.ts";
import type { NodeKeyCheck } from "./token_keeping.ts";

type Execute<Command> = Extract<ServiceRequest<Command, never>, { readonly kind: "execute" }>;

/**
 * Executes the commands of a request, and calls `respond` once. A step that has to wait starts this function again,
 * because a command must be authorized in the same turn in which it is proposed.
 */
export function execute<M extends MachineTypes>(
  access: Access<M>,
  request: Execute<M["command"]>,
  respond: Respond,
  hasCheckedNodeKeys = false,
): void {
  const { served } = access;
  const { command, entry, timeoutMs } = request;

  // Authorize. Only a leader that has applied all earlier terms knows the current tokens.
  if (!access.isCurrentLeader) return redirectOrWait(access, request, respond, hasCheckedNodeKeys);
  const denial = access.denialOf(command);
  if (denial !== null) return deny(access, command, denial, respond);

  // Check that a first token would lock no node out, and that no command must skip too many expired keys.
  const keyCheck = hasCheckedNodeKeys ? null : access.checkNodeKeys?.(command);
  if (keyCheck) return void awaitNodeKeys(access, request, respond, keyCheck);
  const { preflight, protocol } = served.machine;
  if (isTooCostly(preflight, command)) return respond(refusalReply(expiryRefusal));

  // Split a costly batch into several log entries.
  const parts = split(preflight, protocol, command);

  // Propose, and reply once the entries have been applied.
  const audit = access.auditorOf(command);
  if (parts !== null) {
    return proposeParts(served, parts, audit, (outcome) => reply(access, outcome, respond), timeoutMs);
  }
  served.submit(command, entry, (outcome) => {
    audit?.(command, outcome);
    reply(access, outcome, respond);
  }, timeoutMs);
}

/** Redirects the client, or tries again once an election has ended and the leader has caught up. */
function redirectOrWait<M extends MachineTypes>(
  access: Access<M>,
  { command, entry }: Execute<M["command"]>,
  respond: Respond,
  hasCheckedNodeKeys: boolean,
): void {
  const { served, node } = access;
  const end = (outcome: Outcome<M["result"]>): void => reply(access, outcome, respond);
  if (node.state !== "running") return served.submit(command, entry, end);
  // A follower must not pass the command to `served` and rely on `served` to refuse it. The node might become the
  // leader in the meantime, and `served` would then run the command unchecked.
  const mayLead = node.leader === node.id || node.isElecting;
  if (!mayLead) return end({ kind: "notDone", reason: "notLeader", leader: node.activeLeader });
  served.read([], "linearizable", (outcome) => {
    if (outcome.kind === "notDone") end(outcome);
    else execute(access, { kind: "execute", command, entry }, respond, hasCheckedNodeKeys);
  });
}

function deny<M extends MachineTypes>(
  access: Access<M>,
  command: SessionCommand<M["command"]>,
  denial: Refusal,
  respond: Respond,
): void {
  access.auditorOf(command)?.(command, { kind: "done", result: denial });
  respond(refusalReply(denial));
}

function awaitNodeKeys<M extends MachineTypes>(
  access: Access<M>,
  request: Execute<M["command"]>,
  respond: Respond,
  check: NodeKeyCheck,
): Promise<void> {
  const end: Respond = (body) => {
    check[Symbol.dispose]();
    respond(body);
  };
  return check.refusal.then((refusal) =>
    refusal === null ? execute(access, request, end, true) : deny(access, request.command, refusal, end)
  );
}

function isTooCostly<Command>(
  preflight: { isTooCostly(command: Command): boolean } | undefined,
  command: SessionCommand<Command>,
): boolean {
  if (preflight === undefined || !isBatch(command)) return false;
  for (const one of command.commands) {
    if (one !== null && preflight.isTooCostly(one)) return true;
  }
  return false;
}

/** What a reply needs of the server and of the caller's rights. */
type Replying<M extends MachineTypes> =
  & Pick<Served<M>, "machine" | "refusal" | "countCalls">
  & { authorize?(right: "read", queries: readonly NoInfer<M["query"]>[]): Refusal | null };

/** Reports an outcome to the client. */
export function reply<M extends MachineTypes>(
  served: Replying<M>,
  outcome: Outcome<M["result"]>,
  respond: Respond,
): void {
  if (outcome.kind === "notDone") return respond(refusalReply(served.refusal(outcome.reason, outcome.leader)));
  if (outcome.kind === "unknown") {
    const message = `this server does not know the outcome: ${outcome.reason}`;
    return respond(refusalReply({ kind: "unknown", message }));
  }
  const { result } = outcome;
  if (result.kind === "results") {
    served.countCalls?.(result.results.length);
    respond(listReply(redacted(served, result.results), served.machine.protocol.result));
  } else if (result.kind === "tokens") respond(listReply(result.results, tokensResult));
  else if (result.kind === "opened") respond(doneToCbor(result.session));
  else if (result.kind !== "changes") respond(refusalReply(result));
}

/** Applies `Protocol.redact`. */
function redacted<M extends MachineTypes>(
  served: Replying<M>,
  results: readonly (M["result"] | null)[],
): readonly (M["result"] | null)[] {
  const { redact } = served.machine.protocol;
  if (redact === undefined) return results;
  const mayAsk = (query: M["query"]): boolean => served.authorize?.("read", [query]) === null;
  return results.map((result) => result === null ? null : redact(result, mayAsk));
}
