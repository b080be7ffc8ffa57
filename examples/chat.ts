/**
 * A chat with three servers. Users can talk to each other even if they use different servers, and no message is lost
 * when a server fails.
 *
 *     deno task example chat
 *     open http://127.0.0.1:8001 and http://127.0.0.1:8002
 */
import { replicate, ReplicatedMap } from "@balsa/balsa";
import { serve } from "./lib/serve.ts";

const [id = "n1"] = Deno.args;
const peers: Record<string, string> = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };

const chat = await replicate({
  id,
  listen: peers[id] ?? "",
  peers,
  dataDir: `./data/chat/${id}`,
  state: () => ({ messages: new ReplicatedMap<number, { name: string; text: string; atMs: number }>() }),
  commands: {
    say({ messages }, { name, text }: { name: string; text: string }) {
      if (text.trim() === "") throw new Error("say something");
      messages.set(messages.size, { name, text, atMs: Date.now() });
    },
  },
});

const stopping = new AbortController();

/** Streams the latest messages as server-sent events, at the start and after each change, until the tab closes. */
function events(): ReadableStream<string> {
  const answers = chat.follow(({ messages }) => [...messages.values({ from: messages.size - 100 })], {
    onStale: console.error,
    signal: stopping.signal,
  });
  return ReadableStream.from(answers)
    .pipeThrough(new TransformStream({ transform: (value, to) => to.enqueue(`data: ${JSON.stringify(value)}\n\n`) }));
}

const page = `<!doctype html><meta name="viewport" content="width=device-width"><title>Chat</title>
<style>body { font: 18px system-ui; max-width: 30em; margin: 2em auto; line-height: 1.6; }</style>
<h1>Chat, from ${id}</h1><p id="all"></p>
<form id="form"><input name="name" placeholder="Your name" size="9"> <input name="text" autofocus> <button>Say</button></form>
<script>
  let key = crypto.randomUUID(); // kept until the text changes, so a message that is sent again appears once
  form.oninput = () => key = crypto.randomUUID();
  form.onsubmit = async (event) => {
    event.preventDefault();
    const body = JSON.stringify(Object.fromEntries(new FormData(form)));
    if ((await fetch("/", { method: "POST", body, headers: { "idempotency-key": key } })).ok) form.text.value = "";
  };
  new EventSource("/events").onmessage = ({ data }) =>
    all.innerText = JSON.parse(data).map(({ name, text }) => (name + ": " + text).replace(/\\s/g, " ")).join("\\n");
</script>`;

const web = serve(8000 + Number(id.slice(1)), async (request) => {
  if (request.method === "POST") {
    const { name, text } = await request.json();
    const idempotencyKey = request.headers.get("idempotency-key");
    await chat.call.say({ name: String(name), text: String(text) }, { idempotencyKey });
    return new Response();
  }
  if (!request.url.endsWith("/events")) {
    return new Response(page, { headers: { "content-type": "text/html; charset=utf-8" } });
  }
  const body = events().pipeThrough(new TextEncoderStream());
  return new Response(body, { headers: { "content-type": "text/event-stream" } });
});

// Closing hands over the leadership, so the other nodes need not wait for an election.
Deno.addSignalListener("SIGTERM", async () => {
  stopping.abort(); // ends the streams
  await Promise.race([web.shutdown(), new Promise((resolve) => setTimeout(resolve, 5000))]); // a client may stall
  await chat.close();
  Deno.exit();
});
