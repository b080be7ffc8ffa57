/**
 * The error of a `MembersClient`.
 *
 * @module
 */
import { shareAcrossCopies } from "../../common/errors/errors.ts";

/** A membership change failed, or no node could be reached. The message gives the reason and the next step. */
export class MembersError extends Error {
  /** The class name, for logs. */
  override readonly name = "MembersError";
  /** Whether the change took effect. "unknown" means that it may have taken effect, or may still do so. */
  readonly outcome: "notDone" | "unknown";

  /** Called by {@link MembersClient}. */
  constructor(message: string, outcome: MembersError["outcome"] = "notDone") {
    super(message);
    this.outcome = outcome;
  }

  static {
    shareAcrossCopies(this, "MembersError");
  }
}
