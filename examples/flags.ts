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
    set({ on }, { name, isOn }: { name: string; isOn: boolean }) {
      if (isOn) on.add(name);
      else on.delete(name);
    },
  },
});

/** A local copy of the flags: `known.has("dark mode")` needs no network round trip. */
let known: ReadonlySet<string> = new Set();
async function follow(): Promise<void> {
  for await (const on of flags.follow((state) => state.on)) known = on;
}
follow().catch((error) => console.error(`${id} is disconnected and keeps its last known flags: ${error.message}`));

/** Yields the flags as server-sent events, once at the start and again after each change. */
async function* events(): AsyncGenerator<string> {
  for await (const on of flags.follow((state) => [...state.on])) yield `data: ${JSON.stringify(on)}\n\n`;
}

const page = (): string =>
  `<!doctype html><meta name="viewport" content="width=device-width"><title>Flags</title>
<style>
  body { font: 18px system-ui; max-width: 30em; margin: 2em auto; ${
    known.has("dark mode") ? "color-scheme: dark" : ""
  } }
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

Deno.serve({ hostname: "127.0.0.1", port: 8000 + Number(id.slice(1)) }, async ({ method, url }) => {
  const name = decodeURIComponent(new URL(url).pathname.slice(1));
  if (method === "PUT" || method === "DELETE") {
    await flags.call.set({ name, isOn: method === "PUT" });
    return new Response();
  }
  if (name !== "events") return new Response(page(), { headers: { "content-type": "text/html; charset=utf-8" } });
  const body = ReadableStream.from(events()).pipeThrough(new TextEncoderStream());
  return new Response(body, { headers: { "content-type": "text/event-stream" } });
});
