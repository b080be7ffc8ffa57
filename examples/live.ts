/**
 * A client of the bank in docs/replicate.md, which streams its number of transfers to browsers. Start the bank first.
 *
 *     deno run -A examples/live.ts
 *     curl --no-buffer 127.0.0.1:8000
 *
 * On a node, write `bank` in place of `client`. Pass `follow()` directly to the stream: an async generator around it
 * ends only at its next value after the tab closes.
 */
import { connect, type Replicated } from "@balsa/balsa";

/** Beside the program, write `import type { bank } from "./bank.ts"` and `connect<typeof bank>`. */
type Bank = Replicated<{ transfers: number }, object>;

const client = connect<Bank>(["127.0.0.1:7011", "127.0.0.1:7012", "127.0.0.1:7013"]);

const transfers = (state: { transfers: number }) => state.transfers;
const stopping = new AbortController();

const web = Deno.serve({ hostname: "127.0.0.1", port: 8000 }, () => {
  const body = ReadableStream.from(client.follow(transfers, { signal: stopping.signal }))
    .pipeThrough(new TransformStream({ transform: (value, to) => to.enqueue(`data: ${JSON.stringify(value)}\n\n`) }))
    .pipeThrough(new TextEncoderStream());
  return new Response(body, { headers: { "content-type": "text/event-stream" } });
});

Deno.addSignalListener("SIGTERM", async () => {
  stopping.abort(); // ends the streams, but shutdown() would wait forever for a browser that reads nothing
  await Promise.race([web.shutdown(), new Promise((resolve) => setTimeout(resolve, 5000))]);
  await client.close();
  Deno.exit();
});
