/**
 * Like `Deno.serve`, whose `shutdown()` on Deno 2.9 breaks request bodies that are still arriving. This one waits for
 * them first, and refuses new ones meanwhile.
 */
export function serve(port: number, handler: Deno.ServeHandler): { shutdown(): Promise<void> } {
  const uploads = new Set<Promise<unknown>>();
  let isStopping = false;
  const web = Deno.serve({ hostname: "127.0.0.1", port }, (request, info) => {
    if (request.body !== null) {
      if (isStopping) return new Response(null, { status: 503 });
      const upload: Promise<unknown> = Promise.allSettled([info.completed]).then(() => uploads.delete(upload));
      uploads.add(upload);
    }
    return handler(request, info);
  });
  async function shutdown(): Promise<void> {
    isStopping = true;
    await Promise.all(uploads);
    await web.shutdown();
  }
  return { shutdown };
}
