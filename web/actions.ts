/**
 * What the stage lets people do, and where.
 *
 * @module
 */

/** What a click or a key does; a film has none of it. */
export interface StageActions {
  /** Cuts a node's power, or gives it back. */
  power(name: string): void;
  /** Cuts a link, or mends it. */
  link(one: string, other: string): void;
  /** Loses a message that is under way. */
  lose(id: number): void;
  /** Lets it arrive so much later, in milliseconds; earlier when that is below 0. */
  delay(id: number, byMs: number): void;
  /** Stops time while a message is held. */
  hold(isHeld: boolean): void;
}

/** A point of the drawing, in pixels. */
export interface Point {
  /** From the left. */
  readonly x: number;
  /** From the top. */
  readonly y: number;
}
