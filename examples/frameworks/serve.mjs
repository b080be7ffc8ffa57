// `Deno.serve` with a `shutdown()` that awaits uploads. On Deno 2.9, its own breaks bodies that are still arriving.

/** @param {Deno.ServeHandler} handler */
export function serve(handler) {
  const uploads = new Set();
  let isStopping = false;
  const web = Deno.serve({ hostname: "127.0.0.1", port: Number(Deno.env.get("PORT") ?? 8000) }, (request, info) => {
    if (request.body !== null) {
      if (isStopping) return new Response(null, { status: 503 });
      const upload = Promise.allSettled([info.completed]).then(() => uploads.delete(upload));
      uploads.add(upload);
    }
    return handler(request, info);
  });
  function shutdown() {
    isStopping = true;
    return Promise.all(uploads).then(() => web.shutdown());
  }
  return { shutdown };
}
