/**
 * A live board on three instances. Each tab shows one filtered list, which follows the edits of all instances, also
 * when one of them is killed.
 *
 *     deno task example board
 *     open http://127.0.0.1:8001, and http://127.0.0.1:8002/?label=bug
 */
import { KvServer } from "@balsa/balsa";
import { collection, typed } from "@balsa/balsa/collections";
import { eventStream } from "@balsa/balsa/http";
import { serve } from "./lib/serve.ts";

const [id = "n1"] = Deno.args;
const peers: Record<string, string> = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };

const server = await KvServer.start({ id, listen: peers[id] ?? "", peers, dataDir: `./data/board/${id}` });
const cards = collection(server.clerk(), "board/cards", {
  schema: typed<{ title: string; labels: string[]; state: "open" | "done"; createdAt: number }>(),
  indexes: { byState: ["state", "createdAt"] },
});
await cards.sync();

/** The 50 newest open cards that have all of these labels. */
const openCards = (labels: string[]) =>
  cards.live({
    index: "byState",
    equals: ["open"],
    where: { labels: { hasEvery: labels } },
    select: ["title"],
    reverse: true,
    limit: 50,
  });

const page = `<!doctype html><meta name="viewport" content="width=device-width"><title>Board</title>
<style>body { font: 18px system-ui; max-width: 30em; margin: 2em auto; line-height: 1.6; }</style>
<link rel="icon" href="data:,"><h1>Open cards, from ${id}</h1>
<p><a href="/">All</a> <a href="/?label=bug">#bug</a> <a href="/?label=bug&label=gui">#bug #gui</a></p>
<form id="form"><input name="text" placeholder="Fix the menu #bug #gui" required autofocus> <button>Add</button></form>
<div id="list"></div>
<script>
  const send = (method, id, body) => fetch("/cards?id=" + encodeURIComponent(id), { method, body });
  let newId = crypto.randomUUID(); // kept until the text changes, so a card that is sent again appears once
  form.oninput = () => newId = crypto.randomUUID();
  form.onsubmit = async (event) => {
    event.preventDefault();
    if ((await send("PUT", newId, form.text.value)).ok) form.reset();
  };
  function rowOf({ id, title }) {
    const row = Object.assign(document.createElement("p"), { textContent: " " + title });
    row.prepend(Object.assign(document.createElement("button"), { textContent: "Done" }));
    row.firstChild.onclick = () => send("PATCH", id);
    return row;
  }
  let redraw;
  function draw(records) {
    clearTimeout(redraw);
    // A button that is replaced or moved while it is pressed would lose the click.
    if (list.matches(":active")) redraw = setTimeout(draw, 50, records);
    else list.replaceChildren(...records.map(rowOf));
  }
  const events = new EventSource("/events" + location.search);
  events.onmessage = ({ data }) => draw(JSON.parse(data).records);
</script>`;

const web = serve(8000 + Number(id.slice(1)), async (request) => {
  const { pathname, searchParams } = new URL(request.url);
  if (pathname === "/events") return eventStream(openCards(searchParams.getAll("label")), request);
  if (pathname !== "/cards") return new Response(page, { headers: { "content-type": "text/html; charset=utf-8" } });
  const cardId = searchParams.get("id");
  if (!cardId) return new Response("Name the card, as in /cards?id=1\n", { status: 400 });
  if (request.method === "PUT") {
    const title = await request.text();
    const labels = title.match(/(?<=#)\w+/g) ?? [];
    return Response.json(await cards.put({ id: cardId, title, labels, state: "open", createdAt: Date.now() }));
  }
  if (request.method !== "PATCH") return new Response("Use PUT or PATCH\n", { status: 405 });
  return Response.json(await cards.update(cardId, (old) => ({ ...old, state: "done" })));
});

Deno.addSignalListener("SIGTERM", async () => {
  await server.close({ graceMs: 5000, waitFor: web.shutdown() }); // also ends the streams
  Deno.exit();
});
