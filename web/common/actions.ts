/**
 * User interactions with the stage. The stage is the drawing of the cluster.
 *
 * @module
 */

/** Handlers for mouse and keyboard input. The replay of a recorded simulation is read-only and has no handlers. */
export interface StageActions {
  /** Turns a node on or off. */
  power(name: string): void;
  /** Cuts or restores a link. */
  link(one: string, other: string): void;
  /** Drops a message in flight. */
  lose(id: number): void;
  /** Delays a message by `byMs` milliseconds; a negative value makes it arrive earlier. */
  delay(id: number, byMs: number): void;
}

/** A point of the drawing, in pixels. */
export interface Point {
  /** Distance from the left edge. */
  readonly x: number;
  /** Distance from the top edge. */
  readonly y: number;
}
