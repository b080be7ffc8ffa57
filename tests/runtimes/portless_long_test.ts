/** Tests that a node without a port is private and runs only once, on this Deno and on the oldest Node and Bun. Needs Linux. */
import { assertEquals, assertMatch, assertNotEquals, assertStringIncludes } from "@std/assert";
import { chmodSync, existsSync, readdirSync, readFileSync, readlinkSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { oldest } from "../../tools/targets.ts";
import { Subprocess } from "../support/subprocess.ts";
import { until } from "../support/until.ts";
import { bundleSuites } from "./bundle_suites.ts";

const directories = ["store", "app", "machine", "log"].flatMap((name) => [name, `${name}-backups`]);
const source = fileURLToPath(new URL("portless.ts", import.meta.url));
const onDeno = [Deno.execPath(), "run", "--quiet", "--no-prompt", `-R=${directories}`, `-W=${directories}`];
const onNode = ["npx", "--yes", "--prefer-offline", `node@${oldest.node}`, "portless.js"];
const onBun = ["npx", "--yes", "--prefer-offline", `bun@${oldest.bun}`, "portless.js"];

const runtimes = {
  Deno: { withoutPort: [...onDeno, source], withPort: [...onDeno, "-N=127.0.0.1", source] },
  Node: { withoutPort: onNode, withPort: onNode },
  Bun: { withoutPort: onBun, withPort: onBun },
};

/** Returns where others could reach a process: its listening TCP ports, its UDP ports, and its named Unix sockets. */
function addressesOf(pid: string): string[] {
  const open = readdirSync(`/proc/${pid}/fd`).map((fd) => {
    try {
      return readlinkSync(`/proc/${pid}/fd/${fd}`);
    } catch {
      return ""; // Closed meanwhile.
    }
  });
  const rowsOf = (table: string, inodeColumn: number): string[][] =>
    readFileSync(`/proc/${pid}/net/${table}`, "utf8").split("\n").map((row) => row.trim().split(/\s+/))
      .filter((row) => open.includes(`socket:[${row[inodeColumn]}]`));
  const tables = readdirSync(`/proc/${pid}/net`).filter((name) => /^(tcp|udp)6?$/.test(name));
  const unconnected = tables.flatMap((table) => rowsOf(table, 9)).filter(([, , remote = ""]) =>
    remote.endsWith(":0000")
  );
  const ports = unconnected.map(([, local = ""]) => local.replace(/.*:/, ""));
  const names = rowsOf("unix", 6).flatMap((row) => row.slice(7));
  return [...new Set(ports.map((hex) => String(parseInt(hex, 16)))), ...names];
}

function succeedsAsNobody(script: string, cwd: string): boolean {
  const args = ["--reuid=nobody", "--regid=65534", "--clear-groups", "bash", "-c", script];
  return new Deno.Command("setpriv", { args, cwd }).outputSync().success;
}

for (const [name, { withoutPort, withPort }] of Object.entries(runtimes)) {
  Deno.test(`${name}: nodes without a port are private, run once, save backups, and can get a port`, async (test) => {
    using stack = new DisposableStack();
    const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
    // The nodes' own directories must keep others out.
    chmodSync(cwd, 0o755);
    await Deno.writeTextFile(`${cwd}/package.json`, '{ "type": "module" }');
    if (name !== "Deno") await bundleSuites(["portless.ts"], cwd);

    const whileRunning = async (command: string[], count: number, check: (addresses: string[]) => Promise<unknown>) => {
      await using app = new Subprocess(command, { cwd, stdin: "piped" });
      const line = await app.line() ?? app.printed;
      assertMatch(line, new RegExp(`^process \\d+ counts ${count},${count},${count},${count}$`));
      await check(addressesOf(line.split(" ")[1] ?? ""));
      await app.process.stdin.close();
      assertEquals(await app.exit(), 0, app.printed);
    };
    const asSecondAccount = (what: string, fn: () => void) =>
      test.step({ name: `a second account ${what} (needs root)`, ignore: Deno.uid() !== 0, fn });

    await whileRunning([...withoutPort, "none"], 1, async (addresses) => {
      assertEquals(addresses, []);
      await asSecondAccount("can read neither data nor backups", () => {
        assertEquals(succeedsAsNobody("cat package.json", cwd), true);
        for (const directory of directories) {
          const files = readdirSync(`${cwd}/${directory}`).map((file) => `${directory}/${file}`);
          assertNotEquals(files, []);
          assertEquals(files.filter((file) => succeedsAsNobody(`cat ${file}`, cwd)), []);
        }
      });
    });

    // No busy port keeps a second process out.
    await whileRunning([...withoutPort, "none"], 2, async () => {
      const lock = `${cwd}/store/lock`;
      const holder = readFileSync(lock, "utf8");
      // Stands for `rm lock` and a start that creates the file before the running node does.
      Deno.writeTextFileSync(`${cwd}/empty`, "");
      Deno.renameSync(`${cwd}/empty`, lock);
      await using second = new Subprocess([...withoutPort, "none"], { cwd, stdin: "null" });
      assertEquals(await second.exit(), 1, second.printed);
      assertStringIncludes(second.printed, "directory store: held by a node whose lock file was deleted");
      await until("the node to lock a new file", () => existsSync(lock) && readFileSync(lock, "utf8") === holder);
    });

    // This run also shows that `addressesOf` finds ports.
    await whileRunning([...withPort, "127.0.0.1:0"], 3, async (addresses) => {
      assertEquals(addresses.length, 4);
      await asSecondAccount("reaches nodes that have a port", () => {
        assertEquals(addresses.filter((port) => succeedsAsNobody(`: <>/dev/tcp/127.0.0.1/${port}`, cwd)), addresses);
      });
    });
  });
}
