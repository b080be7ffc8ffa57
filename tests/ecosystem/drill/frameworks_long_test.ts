/** The drill on the recipes that `drill_long_test.ts` leaves out. */
import { install } from "../install.ts";
import { drill } from "./drill.ts";
import { denoServeCommand, express, fastify, hono, next, nodeCluster, readme, svelteKit } from "./recipes.ts";

Deno.test("drill: the other recipes stop cleanly", async (test) => {
  using stack = new DisposableStack();
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  const node = await install(cwd, [
    ...["express", "express-rate-limit", "express-session", "hono"] as const,
    ...["fastify", "@fastify/cookie", "@fastify/session"] as const,
    ...["next", "react", "react-dom"] as const,
    ...["@sveltejs/adapter-node", "@sveltejs/kit", "@sveltejs/vite-plugin-svelte", "svelte", "vite"] as const,
  ]);
  await test.step("the README's app", () => drill(cwd, readme()));
  await test.step("deno serve", () => drill(cwd, denoServeCommand()));
  await test.step("Hono", () => drill(cwd, hono()));
  await test.step("Express on Deno", () => drill(cwd, express([Deno.execPath(), "run", "-A"])));
  await test.step("Fastify", () => drill(cwd, fastify(node)));
  await test.step("node:cluster", () => drill(cwd, nodeCluster(node)));
  await test.step("Next.js", () => drill(cwd, next(node)));
  await test.step("SvelteKit", () => drill(cwd, svelteKit(node)));
});
