/**
 * Feature flags. Toggle a flag on a web page, and every program sees the change immediately, without polling.
 *
 *     deno task example flags
 *     open http://127.0.0.1:8001 and http://127.0.0.1:8002
 */
import { replicate } from "@balsa/balsa";

const [id = "n1"] = Deno.args;
const peers: Record<string, string> = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };

const flags = await replicate({
  id,
  listen: peers[id] ?? "",
  peers,
  dataDir: `./data/flags/${id}`,
  state: () => ({ on: new Set<string>() }),
  commands: {
    enable: ({ on }, name: string) => void on.add(name),
    disable: ({ on }, name: string) => on.delete(name),
  },
});

/** A local copy of the flags: `known.includes("dark mode")` needs no network round trip. */
let known: readonly string[] = [];
const select = ({ on }: { on: ReadonlySet<string> }): string[] => [...on];
const onStale = ({ message }: Error): void => console.error(`${id} keeps its last known flags: ${message}`);

const stopping = new AbortController();

/** Streams the flags as server-sent events, at the start and after each change, until the tab closes. */
function events(): ReadableStream<string> {
  return ReadableStream.from(flags.follow(select, { onStale, signal: stopping.signal }))
    .pipeThrough(new TransformStream({ transform: (value, to) => to.enqueue(`data: ${JSON.stringify(value)}\n\n`) }));
}

const page = (): string => `<!doctype html><meta name="viewport" content="width=device-width"><title>Flags</title>
<style>
  body { font: 18px system-ui; max-width: 30em; margin: 2em auto; }
  html { color-scheme: ${known.includes("dark mode") ? "dark" : "light"}; }
  label { display: block; padding: 0.4em; }
</style>
<h1>Flags, from ${id}</h1><div id="all"></div>
<script>
  const names = ["dark mode", "new checkout", "free shipping"];
  all.innerHTML = names.map((name) => \`<label><input type="checkbox" name="\${name}"> \${name}</label>\`).join("");
  all.onchange = ({ target }) => fetch("/" + target.name, { method: target.checked ? "PUT" : "DELETE" });
  new EventSource("/events").onmessage = ({ data }) => {
    for (const box of document.querySelectorAll("input")) box.checked = JSON.parse(data).includes(box.name);
  };
</script>`;

const web = Deno.serve({ hostname: "127.0.0.1", port: 8000 + Number(id.slice(1)) }, async ({ method, url }) => {
  const name = decodeURIComponent(new URL(url).pathname.slice(1));
  if (method === "PUT" || method === "DELETE") {
    await (method === "PUT" ? flags.call.enable(name) : flags.call.disable(name));
    return new Response();
  }
  if (name !== "events") return new Response(page(), { headers: { "content-type": "text/html; charset=utf-8" } });
  const body = events().pipeThrough(new TextEncoderStream());
  return new Response(body, { headers: { "content-type": "text/event-stream" } });
});

// Closing hands over the leadership, so the other nodes need not wait for an election.
Deno.addSignalListener("SIGTERM", async () => {
  stopping.abort(); // ends the streams
  await Promise.race([web.shutdown(), new Promise((resolve) => setTimeout(resolve, 5000))]); // a client may stall
  await flags.close();
  Deno.exit();
});

for await (known of flags.follow(select, { onStale }));
