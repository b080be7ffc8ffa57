/**
 * A TCP relay that cuts connections, as a failing network or proxy does.
 *
 * @module
 */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

/** Where a relay connects, and when it cuts. */
export interface RelayRules {
  /** Returns the `HOST:PORT` for a new connection. */
  readonly target: () => string;
  /** Returns whether to cut the connection instead of passing a chunk on. `request` is the client's latest chunk. */
  readonly cuts: (direction: "request" | "response", request: string) => boolean;
}

/** Starts a relay on a free port. */
export async function startRelay({ target, cuts }: RelayRules): Promise<AsyncDisposable & { address: string }> {
  const sockets = new Set<Socket>();
  const server = createServer({ noDelay: true }, (client) => {
    const [host = "", port] = target().split(":");
    const upstream = connect({ host, port: Number(port), noDelay: true });
    let request = "";
    for (const [from, to] of [[client, upstream], [upstream, client]] as const) {
      sockets.add(from);
      from.on("error", () => {}).on("close", () => {
        sockets.delete(from);
        to.end();
      }).on("data", (chunk) => {
        if (from === client) request = chunk.toString("latin1");
        if (cuts(from === client ? "request" : "response", request)) from.destroy();
        else to.write(chunk);
      });
    }
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    async [Symbol.asyncDispose]() {
      for (const socket of sockets) socket.destroy();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}
