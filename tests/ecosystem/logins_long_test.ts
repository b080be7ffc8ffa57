/**
 * Logins through the guide's Express recipe, on three instances that are the nodes of one cluster.
 *
 * express-session sends the headers of its response before the session is saved, and holds back only the last byte. A
 * browser follows a redirect as soon as it has the headers, so its next request races with the save.
 */
import { assertEquals } from "@std/assert";
import { freePorts } from "../support/free_ports.ts";
import { frameworkPrograms, install, writeFiles } from "./install.ts";
import { Program } from "./program.ts";

const logins = 2_000;
const browsers = 8;

Deno.test("Express: 2,000 logins on three nodes all arrive logged in", async () => {
  await using stack = new AsyncDisposableStack();
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  const node = await install(cwd, ["express", "express-rate-limit", "express-session"]);
  writeFiles(cwd, frameworkPrograms());
  const ports = freePorts(6);
  const addresses = ports.slice(3).map((port) => `127.0.0.1:${port}`);
  const apps = addresses.map((address, at) =>
    stack.use(
      new Program([node, "express.mjs"], cwd, {
        SESSION_SECRET: "secret",
        PORT: `${ports[at]}`,
        BALSA_ID: `n${at + 1}`,
        BALSA_LISTEN: address,
        BALSA_PEERS: addresses.map((peer, at) => `n${at + 1}=${peer}`).join(),
        BALSA_DATA: `data/n${at + 1}`,
      }),
    )
  );
  await Promise.all(apps.map((app) => app.listens()));

  const urlOf = (instance: number, path: string): string => `http://127.0.0.1:${ports[instance % 3]}${path}`;
  const loggedOut: string[] = [];
  const logIn = async (number: number): Promise<void> => {
    const name = `user${number}`;
    const login = await fetch(urlOf(number, `/login/${name}`), { method: "POST" });
    const headers = { cookie: login.headers.get("set-cookie")?.split(";")[0] ?? "" };
    const userAt = async (instance: number) => {
      const response = await fetch(urlOf(instance, "/me"), { headers });
      const body = await response.text();
      assertEquals(response.status, 200, body);
      return JSON.parse(body);
    };
    if (await userAt(number) !== name) loggedOut.push(`${name}, after the headers`);
    // Another instance has another Clerk, so only the end of the response says that it can find the session.
    await login.text();
    if (await userAt(number + 1) !== name) loggedOut.push(`${name}, at another instance`);
  };
  let count = 0;
  await Promise.all(Array.from({ length: browsers }, async () => {
    while (count < logins) await logIn(count++);
  }));
  assertEquals(loggedOut.slice(0, 5), [], `${loggedOut.length} requests arrived logged out`);
});
