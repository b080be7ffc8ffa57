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
  #count = 0;

  constructor(app: WebApp) {
    const counting = new Proxy(app.fetch, { apply: (...call) => this.#track(Reflect.apply(...call)) });
    Reflect.set(app, "fetch", counting);
  }

  /** A request counts until its handler has returned the response, whose body may still be streaming. */
  get count(): number {
    return this.#count;
  }

  #track(response: unknown): unknown {
    if (!(response instanceof Promise)) return response;
    this.#count++;
    return response.finally(() => this.#count--);
  }
}
