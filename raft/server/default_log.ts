/**
 * What an embedded node without `onEvent` writes to standard error: only the events that need attention.
 *
 * @module
 */
import { type EventName, type NodeEvent, textLine, writeLine } from "../common/monitoring/events.ts";

/** `peerLost` occurs whenever a node restarts, and a caller that is refused learns the reason itself. */
const routineWarnings: readonly EventName[] = ["peerLost", "connectionRefused"];

/** The default for `onEvent`. */
export class DefaultLog {
  /** Held back until the next {@link flush}, because nodes that start together wait for each other briefly. */
  #waiting: NodeEvent | null = null;

  /** Writes an event, unless it is routine. */
  readonly write = (event: NodeEvent): void => {
    if (event.event === "waiting") this.#waiting = event;
    if (event.level === "info" || routineWarnings.includes(event.event)) return;
    if (event.event !== "founded") return writeLine("warn", textLine(event));
    // A bootstrap is normal on a program's first run. On a later run, this line is the only sign of missing volumes.
    writeLine("warn", textLine({ ...event, level: "info", message: "Started a new, empty cluster" }));
  };

  /** Writes the event that was held back, if the node still waits. `reason` is why it waits, or "". */
  flush(reason: string): void {
    if (this.#waiting !== null && reason !== "") writeLine("warn", textLine(this.#waiting));
    this.#waiting = null;
  }
}
