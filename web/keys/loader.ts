/// <reference lib="dom" />
/**
 * Keeps a view of the store current, with one request in flight.
 *
 * @module
 */
import { ApiError, reasonOf } from "./keys_api.ts";
import { showMessage } from "./keys_view.ts";

/** The pause after a temporary failure. */
const retryMs = 2_000;

/** What the key list and the table of records share. */
export abstract class Loader {
  protected readonly notice: HTMLElement;
  readonly #attempt: string;
  readonly #onDenied: (error: ApiError) => void;
  /** The request in flight. */
  #loading: AbortController | null = null;
  #isStale = false;

  /** `attempt` completes "Cannot …" in the notice. */
  constructor(notice: HTMLElement, attempt: string, onDenied: (error: ApiError) => void) {
    this.notice = notice;
    this.#attempt = attempt;
    this.#onDenied = onDenied;
  }

  /** Reads the page again. If a request is in flight, a later call of `refreshIfStale` does the reading. */
  refresh(): void {
    this.markStale();
    this.refreshIfStale();
  }

  /** Reads the page again if it may have changed. */
  refreshIfStale(): void {
    if (this.#isStale && !this.isLoading) this.reload();
  }

  /** Abandons the request in flight. */
  stop(): void {
    this.#loading?.abort();
    this.#loading = null;
  }

  /** Reads the page, and draws it unless the signal is aborted by then. */
  protected abstract load(signal: AbortSignal): Promise<void>;

  /** Removes what must not be shown after a failure. */
  protected abstract clear(isPermanent: boolean): void;

  protected get isLoading(): boolean {
    return this.#loading !== null;
  }

  protected markStale(): void {
    this.#isStale = true;
  }

  protected reload(): void {
    this.stop();
    this.#loading = new AbortController();
    this.#isStale = false;
    void this.#run(this.#loading.signal);
  }

  async #run(signal: AbortSignal): Promise<void> {
    try {
      await this.load(signal);
    } catch (error) {
      if (signal.aborted) return;
      const isPermanent = error instanceof ApiError && error.isPermanent;
      this.clear(isPermanent);
      showMessage(this.notice, `Cannot ${this.#attempt}: ${reasonOf(error)}.`, "bad");
      if (error instanceof ApiError && error.isDenied) this.#onDenied(error);
      // `#loading` is still set during the wait, so `refreshIfStale` starts no request.
      if (!isPermanent) await new Promise((resolve) => setTimeout(resolve, retryMs));
      if (!signal.aborted) this.#isStale = !isPermanent;
    }
    if (!signal.aborted) this.#loading = null;
  }
}
