/**
 * Fastify, with sessions and live updates that all instances share.
 *
 *     npm install fastify @fastify/cookie @fastify/session
 *     SESSION_SECRET=a-secret-of-at-least-32-characters node fastify.mjs
 *
 * Keep health checks off routes that change the session, such as `/`: each request without a cookie stores one for a
 * day.
 */
import { sessionStore } from "@balsa/balsa/adapters";
import { eventStream } from "@balsa/balsa/http";
import cookie from "@fastify/cookie";
import session from "@fastify/session";
import Fastify from "fastify";
import { clerk, server } from "./balsa.mjs";

const app = Fastify();
app.register(cookie);
app.register(session, {
  store: sessionStore(clerk, session),
  secret: process.env.SESSION_SECRET, // at least 32 characters
  cookie: { secure: "auto" },
  saveUninitialized: false, // or each request without a cookie stores a session
});
app.get("/", (request) => {
  request.session.visits = (request.session.visits ?? 0) + 1;
  return { visits: request.session.visits };
});
app.post("/logout", async (request) => {
  if (request.session.visits) await request.session.regenerate(); // it stores a new session
  return {};
});
app.get("/events", ({ headers }) => {
  return eventStream(clerk, { prefix: "scores/" }, new Request("http://localhost", { headers }));
});

await app.listen({ host: "127.0.0.1", port: Number(process.env.PORT ?? 8000) });
process.on("SIGTERM", async () => {
  app.server.keepAliveTimeout = 1;
  await server.close({ graceMs: 5000, waitFor: app.close() });
  process.exit();
});
