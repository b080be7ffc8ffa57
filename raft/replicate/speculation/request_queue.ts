/**
 * The requests that a leader executes speculatively (`executor.ts`). A request *waits* until it runs, and is then *in
 * flight* until its entry has an outcome. If that entry is void, the request is retried.
 *
 * @module
 */
import type { ClientCommand, Outcome } from "../../rsm/service/server/batch_entries.ts";
import type { ExecutedBatch } from "./changes_entry.ts";

/** The session and the serial numbers of a request's commands. */
type Position = Omit<ExecutedBatch<never>, "results">;

/** Commands of one client that are waiting to run, or are waiting for their entry to be committed. */
export interface Request<Command, Result> {
  readonly position: Position;
  readonly command: ClientCommand<Command>;
  readonly callback: (outcome: Outcome<Result>) => void;
  /** When the client stops waiting, in monotonic milliseconds; may be Infinity. */
  readonly deadlineMs: number;
  /** How many times the request has run in a void entry. */
  runs: number;
}

/** The requests that have no outcome yet. */
export class RequestQueue<Command, Result> {
  /** The requests that may run, oldest first. */
  waiting: Request<Command, Result>[] = [];
  /** Requests from void entries, oldest first. They run again once there is a new copy of the state. */
  readonly #retries: Request<Command, Result>[] = [];
  /** Requests in flight, by session. */
  readonly #inFlight = new Map<number, Set<Request<Command, Result>>>();

  /** Whether no request is left to run. */
  get isEmpty(): boolean {
    return this.waiting.length === 0 && this.#retries.length === 0;
  }

  /** Keeps the request of a void entry until {@link resumeRetries}. */
  retry(request: Request<Command, Result>): void {
    this.#retries.push(request);
  }

  /** Puts the requests of void entries in front of the waiting requests. */
  resumeRetries(): void {
    this.waiting = this.takeAll();
  }

  /** Removes the requests that are not in flight, and returns them oldest first. */
  takeAll(): Request<Command, Result>[] {
    return [...this.#retries.splice(0), ...this.waiting.splice(0)];
  }

  /** Ends the requests that are not in flight. */
  refuseAll(outcome: Outcome<Result>): void {
    for (const { callback } of this.takeAll()) callback(outcome);
  }

  /** Whether a request in flight has one of the commands at `position`. */
  overlapsInFlight({ session, firstSerial, endSerial }: Position): boolean {
    for (const { position } of this.#inFlight.get(session) ?? []) {
      if (firstSerial < position.endSerial && position.firstSerial < endSerial) return true;
    }
    return false;
  }

  /**
   * Whether the client has stopped waiting for a request's command at index `at`. That is so if one of the client's
   * in-flight requests has a `lowestSerial` above the command's serial number.
   */
  isAbandoned({ session, firstSerial }: Position, at: number): boolean {
    for (const { position } of this.#inFlight.get(session) ?? []) {
      if (firstSerial + at < position.lowestSerial) return true;
    }
    return false;
  }

  /** Records that a request has run, and waits for the outcome of its entry. */
  addInFlight(request: Request<Command, Result>): void {
    const { session } = request.position;
    if (session === 0) return;
    const requests = this.#inFlight.get(session);
    if (requests === undefined) this.#inFlight.set(session, new Set([request]));
    else requests.add(request);
  }

  /** Records that a request's entry has an outcome. */
  removeInFlight(request: Request<Command, Result>): void {
    const { session } = request.position;
    const requests = this.#inFlight.get(session);
    requests?.delete(request);
    if (requests?.size === 0) this.#inFlight.delete(session);
  }
}

/**
 * If a request has more than `count` commands, splits it after the first `count`. Each command is in exactly one of the
 * two parts.
 */
export function split<Command, Result>(
  request: Request<Command, Result>,
  count: number,
): [first: Request<Command, Result>, rest: Request<Command, Result> | null] {
  const { position, command, callback } = request;
  if (count === 0 || count === command.commands.length) return [request, null];
  const firstSerial = position.firstSerial + count;
  const first: Request<Command, Result> = {
    ...request,
    position: { ...position, endSerial: firstSerial },
    command: { ...command, commands: command.commands.slice(0, count) } as ClientCommand<Command>,
    // If the first part is refused, report the outcome as "unknown". To the client, a refusal means that no command of
    // the request was executed, but the second part may still run.
    callback: (outcome) => callback(isRefusal(outcome) ? { kind: "unknown", reason: "timeout" } : outcome),
  };
  const rest: Request<Command, Result> = {
    ...request,
    position: { ...position, firstSerial },
    command: { ...command, firstSerial, commands: command.commands.slice(count) } as ClientCommand<Command>,
    callback() {},
  };
  return [first, rest];
}

function isRefusal(outcome: Outcome<unknown>): boolean {
  if (outcome.kind !== "done") return outcome.kind === "notDone";
  return outcome.result.kind === "expired" || outcome.result.kind === "unavailable";
}

/** Returns a temporary refusal. It is not stored as the command's result, so the client's retry can succeed. */
export function unavailable(message: string): Outcome<never> {
  return { kind: "done", result: { kind: "unavailable", message } };
}

/** Returns the outcome of a request whose entry has taken effect. It has no results if its session has expired. */
export function outcomeOf<Result>(results: readonly (Result | null)[]): Outcome<Result> {
  return { kind: "done", result: results.length === 0 ? { kind: "expired" } : { kind: "results", results } };
}
