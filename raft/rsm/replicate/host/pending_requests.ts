/**
 * Counts the requests that a web app has not answered yet. `deno serve` gives a program no handle on its server, so
 * there is no other way to know when the last request has finished with the node.
 *
 * @module
 */

/** The default export of a module for `deno serve`. */
export interface WebApp {
  readonly fetch: (...parts: never[]) => unknown;
}

/** Wraps an app's handler. It misses the requests of a frozen app, and of a server that was given the handler earlier. */
export class PendingRequests {
  /** Whether any request has passed through the wrapper. */
  hasSeenAny = false;
  /** The number of requests whose handler has not returned the response yet. */
  unanswered = 0;
  /** The number of requests whose response has not been sent to the end of its body. */
  incomplete = 0;

  constructor(app: WebApp) {
    const counting = new Proxy(app.fetch, {
      apply: (handler, self, parts) => {
        this.hasSeenAny = true;
        this.#trackCompletion(parts[1]?.completed);
        return this.#trackAnswer(Reflect.apply(handler, self, parts));
      },
    });
    Reflect.set(app, "fetch", counting);
  }

  #trackAnswer(response: unknown): unknown {
    if (!(response instanceof Promise)) return response;
    this.unanswered++;
    return response.finally(() => this.unanswered--);
  }

  /** `completed` is from `Deno.ServeHandlerInfo`. Other callers of the handler do not pass it. */
  #trackCompletion(completed: unknown): void {
    if (!(completed instanceof Promise)) return;
    this.incomplete++;
    const finish = (): void => void this.incomplete--;
    completed.then(finish, finish);
  }
}
