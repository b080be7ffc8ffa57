/**
 * Observes a signal on Deno. A listener keeps its signal from ending the process, so it must find out whether the
 * program or `deno serve` has handled the signal too.
 *
 * @module
 */
import { gracePeriodMs, type StopSignal } from "./shutdown.ts";

/** Listens until its signal has arrived once. */
export class SignalListener {
  readonly signal: StopSignal;
  readonly #onSignal: () => void;
  #isListening = false;
  /** Whether no listener precedes this one. An earlier listener may remove itself before this one runs. */
  #isFirst = false;
  #received = 0;
  #wasUnhandled = false;

  constructor(signal: StopSignal, onSignal: () => void) {
    this.signal = signal;
    this.#onSignal = onSignal;
  }

  /** Whether it is known that only this listener has kept the signal from ending the process. */
  get wasUnhandled(): boolean {
    return this.#wasUnhandled;
  }

  start(): void {
    this.#isListening = true;
    this.#isFirst = changesCaughtSignals(() => Deno.addSignalListener(this.signal, this.#receive));
  }

  /** Returns whether this was the signal's last listener. */
  stop(): boolean {
    if (!this.#isListening) return false;
    this.#isListening = false;
    return changesCaughtSignals(() => Deno.removeSignalListener(this.signal, this.#receive));
  }

  /** Whether the signal has another listener. */
  hasOthers(): boolean {
    const wasListening = this.#isListening;
    if (!wasListening) this.start();
    const wasLast = this.stop();
    if (wasListening) this.start();
    return !wasLast;
  }

  readonly #receive = (): void => {
    this.#received++;
    if (this.#received > 1) return;
    // An earlier listener may have sent the signal again to end the process, as the npm package signal-exit does.
    if (this.#isFirst) this.#wasUnhandled = this.stop();
    else setTimeout(() => this.#wasUnhandled = this.stop() && this.#received > 1, gracePeriodMs);
    this.#onSignal();
  };
}

/** Whether `action` adds a signal's first listener, or removes its last. */
function changesCaughtSignals(action: () => void): boolean {
  const before = countResources("signal");
  action();
  return countResources("signal") !== before;
}

/**
 * Counts the caught signals, or the servers of `Deno.serve` that accept requests. Deno has no API for either, but its
 * internal table of resources lists them. Without that table the result is 0: the nodes then close after the grace
 * period, and the signal is repeated at the timeout.
 */
export function countResources(kind: "signal" | "http"): number {
  const internals: { core?: { resources?: () => object } } | undefined = Reflect.get(
    Deno,
    Reflect.get(Deno, "internal"),
  );
  return Object.values(internals?.core?.resources?.() ?? {}).filter((found) => found === kind).length;
}
