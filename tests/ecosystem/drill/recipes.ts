/**
 * The recipes of the guides and of `examples/frameworks/`. Each only gains the drill's route and job, and a stream if it has none.
 *
 * @module
 */
import { assertStringIncludes } from "@std/assert";
import { frameworkPrograms, programsOf } from "../install.ts";
import { body } from "./clients.ts";
import type { Recipe } from "./drill.ts";

const guide = frameworkPrograms();
const modules = Object.fromEntries(["balsa.mjs", "serve.mjs", "shutdown.mjs"].map((name) => [name, guide[name]!]));
const deno = [Deno.execPath(), "run", "-A"];

const importDrill = 'import * as drill from "./drill.mjs";\n';
const importStream = 'import { eventStream } from "@balsa/balsa/http";\n';
const stream = 'eventStream(clerk, { prefix: "scores/" }, request)';
const postRoute = 'if (request.method === "POST") return drill.respond(clerk, request);';
const routes = `${postRoute} if (request.url.endsWith("/events")) return ${stream};`;

/** Inserts `code` before `anchor`. */
function insert(program: string, anchor: string, code: string): string {
  assertStringIncludes(program, anchor);
  return program.replace(anchor, () => `${code}\n${anchor}`);
}

/** Returns the guide's modules, and one of its programs with the job, and with `code` before `anchor`. */
function filesOf(name: string, anchor: string, code: string): Record<string, string> {
  const imports = guide[name]!.includes(importStream) ? importDrill : importDrill + importStream;
  return { ...modules, [name]: `${imports}${insert(guide[name]!, anchor, code)}drill.work(clerk);` };
}

export function denoServe(): Recipe {
  const files = {
    ...filesOf("scores.mjs", "if (request.method", postRoute),
    "work.js": programsOf("docs/locks.md")["work.js"]!,
  };
  return { files, command: () => [...deno, "scores.mjs"], events: "/" };
}

export function denoServeCommand(): Recipe {
  return {
    files: filesOf("served.mjs", "if (new URL(", routes),
    command: (port) => [Deno.execPath(), "serve", "-A", "--host=127.0.0.1", `--port=${port}`, "served.mjs"],
    events: "/events",
    exceptions: [/^the request upload got 500$/],
  };
}

export function hono(): Recipe {
  const code = `app.post("/drill", (c) => drill.respond(clerk, c.req.raw));
    app.get("/events", ({ req: { raw: request } }) => ${stream});`;
  return { files: filesOf("hono.mjs", "const web", code), command: () => [...deno, "hono.mjs"], events: "/events" };
}

/** Its handler reads no body, as the README says. So the drill's route answers without the rest of the upload. */
export function readme(): Recipe {
  const printed = programsOf("README.md")["app.js"]!;
  const program = insert(printed, "const web", `const handle = (request) => { ${routes} return visit(); };`)
    .replace(", visit);", ", handle);")
    .replace("drill.respond(clerk, request)", `drill.respond(clerk, { headers: request.headers, body: "${body}" })`)
    .replace(
      /\{ n1: .*\}/,
      'Object.fromEntries(Deno.env.get("BALSA_PEERS").split(",").map((peer) => peer.split("=")))',
    );
  return {
    files: { "app.js": `${importDrill}${importStream}${program}drill.work(clerk);` },
    command: (port) => [...deno, "app.js", "n1", `${port}`],
    events: "/events",
  };
}

const env = { SESSION_SECRET: "a secret of at least 32 characters" };

/** `runtime` is the command of Node or Deno. */
export function express(runtime: readonly string[]): Recipe {
  const code = `app.post("/drill", async (request, response) => {
    response.send(await drill.answer(clerk, request.headers["drill-id"], request));
  });`;
  const files = filesOf("express.mjs", "const web", code);
  return { files, command: () => [...runtime, "express.mjs"], env, events: "/events" };
}

export function fastify(node: string): Recipe {
  // Fastify calls a handler only once it has read the body.
  const code = `app.addContentTypeParser("text/plain", (_request, body, done) => done(null, body));
    app.post("/drill", ({ headers, body }) => drill.answer(clerk, headers["drill-id"], body));`;
  const files = filesOf("fastify.mjs", "await app.listen", code);
  return { files, command: () => [node, "fastify.mjs"], env, events: "/events" };
}

/** Returns the module of a route of Next.js or SvelteKit. `parameter` is the pattern that yields `request`. */
function routeModule(root: string, method: string, parameter: string): string {
  const response = method === "GET" ? stream : "drill.respond(clerk, request)";
  return `${importDrill.replace("./", root)}${importStream}
    export const ${method} = (${parameter}) => { const { clerk } = globalThis; return ${response}; };`;
}

export function next(node: string): Recipe {
  return {
    files: {
      ...filesOf("next.mjs", "const web", ""),
      "next.config.mjs": guide["next.config.mjs"]!,
      "app/visits/route.js": guide["app/visits/route.js"]!,
      "app/drill/route.js": routeModule("../../", "POST", "request"),
      "app/events/route.js": routeModule("../../", "GET", "request"),
    },
    build: [node, "node_modules/.bin/next", "build"],
    command: () => [node, "next.mjs"],
    env: { NODE_ENV: "production", NEXT_TELEMETRY_DISABLED: "1" },
    events: "/events",
  };
}

export function svelteKit(node: string): Recipe {
  return {
    files: {
      ...filesOf("sveltekit.mjs", "const web", ""),
      "vite.config.mjs": `
        import adapter from "@sveltejs/adapter-node";
        import { sveltekit } from "@sveltejs/kit/vite";
        export default { plugins: [sveltekit({ adapter: adapter(), csrf: { trustedOrigins: ["*"] } })] };`,
      "src/app.html": "<html><head>%sveltekit.head%</head><body><div>%sveltekit.body%</div></body></html>",
      "src/routes/drill/+server.js": routeModule("../../../", "POST", "{ request }"),
      "src/routes/events/+server.js": routeModule("../../../", "GET", "{ request }"),
    },
    build: [node, "node_modules/.bin/vite", "build"],
    command: () => [node, "sveltekit.mjs"],
    env: { NODE_ENV: "production" },
    events: "/events",
  };
}

export function nodeCluster(node: string): Recipe {
  const events = /^app\.get\("\/events", ([^]*?^\})\);/m.exec(guide["express.mjs"]!)![1];
  const code = `if (_request.url === "/events") return (${events})(_request, response);
    if (_request.method === "POST") {
      return drill.answer(clerk, _request.headers["drill-id"], _request).then((text) => response.end(text));
    }`;
  const program = insert(insert(guide["workers.mjs"]!, "clerk.increment", code), "const web", "drill.work(clerk);");
  const imports = `${importDrill}${importStream}import { pipeline, Readable } from "node:stream";\n`;
  const files = { ...modules, "workers.mjs": imports + program };
  return { files, command: () => [node, "workers.mjs"], events: "/events" };
}
