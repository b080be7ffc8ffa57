// A route of Next.js, served by next.mjs.
import { connection } from "next/server";

export async function GET() {
  await connection(); // the build has no node
  return Response.json({ visits: await globalThis.clerk.increment("visits") });
}
