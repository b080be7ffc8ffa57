/** Commands end cleanly on a signal, also as the first process of a container, and leave no partial files. */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { balsa, Machines } from "../../support/machines.ts";
import { RunningCommand } from "../../support/running_command.ts";

function namesIn(directory: string): string[] {
  return [...Deno.readDirSync(directory)].map(({ name }) => name).sort();
}

/** Returns the arguments of `balsa` that run the only node. */
function nodeWords(machines: Machines): string[] {
  const listen = machines.peers["n1"] ?? "";
  return ["node", "--id", "n1", "--listen", listen, "--data", machines.dataDir("n1"), ...machines.peersFlag(["n1"])];
}

const container = ["unshare", "--map-root-user", "--pid", "--fork", "--kill-child"];
const hasContainers = await Promise.try(() =>
  new Deno.Command("unshare", { args: [...container.slice(1), "true"] }).output()
)
  .then(({ success }) => success, () => false);

/** Sends a signal to the first process in the command's container, and returns the exit code. */
async function stopContainer(command: RunningCommand, signal: Deno.Signal): Promise<number | null> {
  const { pid } = command.process;
  Deno.kill(parseInt(await Deno.readTextFile(`/proc/${pid}/task/${pid}/children`)), signal);
  return await command.exit();
}

Deno.test({
  name: "signals: as PID 1, commands exit as they do elsewhere",
  ignore: !hasContainers,
  async fn() {
    await using machines = new Machines("n1");
    const servers = machines.serversFlag("n1");
    await using node = new RunningCommand(nodeWords(machines), { wrapper: container });
    await machines.put("color", "blue", "n1");
    const trapping = 'trap "exit 7" TERM; echo blue; sleep 50 & wait';
    const cases = [
      [["watch", "color", "--snapshot", ...servers], "SIGTERM", 143],
      [["watch", "color", "--snapshot", ...servers], "SIGINT", 130],
      [["lock", "job", ...servers, "--", "sh", "-c", trapping], "SIGTERM", 7],
    ] as const;
    for (const [words, signal, code] of cases) {
      await using command = new RunningCommand(words, { wrapper: container });
      await command.prints("blue");
      assertEquals(await stopContainer(command, signal), code, command.printed);
    }
    assertEquals(await stopContainer(node, "SIGTERM"), 0);
    assertStringIncludes(node.printed, "has stopped on request");
  },
});

Deno.test("signals: a node under nohup survives SIGHUP", async () => {
  await using machines = new Machines("n1");
  await using node = new RunningCommand(nodeWords(machines), { wrapper: ["nohup"] });
  await node.prints("listens on");
  node.process.kill("SIGHUP");
  await machines.put("color", "blue", "n1");
  node.process.kill("SIGTERM");
  assertEquals(await node.exit(), 0);
});

Deno.test({
  name: "signals: the prompt restores the terminal mode",
  ignore: Deno.build.os !== "linux",
  async fn() {
    await using machines = new Machines("n1");
    const preload = `${machines.directory}/stop_at_prompt.js`;
    await Deno.writeTextFile(
      preload,
      `
      const setRaw = Deno.stdin.setRaw.bind(Deno.stdin);
      Deno.stdin.setRaw = (isRaw) => {
        setRaw(isRaw);
        if (isRaw) Deno.kill(Deno.pid, "SIGTERM");
      };`,
    );
    const words = [
      Deno.execPath(),
      ...balsa.toSpliced(1, 0, `--preload=${preload}`),
      "shell",
      ...machines.serversFlag("n1"),
    ];
    const line = `${words.map((word) => `'${word.replaceAll("'", "'\\''")}'`).join(" ")}; echo "code $?"; stty -a`;
    const terminal = new Deno.Command("script", {
      args: ["-qfec", line, "/dev/null"],
      env: { SHELL: "/bin/sh", XDG_STATE_HOME: machines.directory },
      stdin: "piped",
      stdout: "piped",
      signal: AbortSignal.timeout(60_000),
    }).spawn();
    const shown = new TextDecoder().decode((await terminal.output()).stdout);
    await terminal.stdin.close();
    assertMatch(shown, /code 143.*\sicanon\s.*\secho\s/s);
  },
});

/**
 * Returns a preload script that interrupts `balsa` at a fixed point: at the first read or write of an open file for
 * which `condition` holds. That call continues after the signal has been delivered.
 */
function interruptAt(method: "read" | "write", condition: string): string {
  return `
    import fs from "node:fs";
    const handle = await fs.promises.open(Deno.execPath());
    // Backups are written with Deno's own files; see raft/common/platform/nonblocking_files.ts.
    const prototype = ${method === "write" ? "Deno.FsFile.prototype" : "Object.getPrototypeOf(handle)"};
    const original = prototype.${method};
    await handle.close();
    let delivered;
    prototype.${method} = async function (...args) {
      if (${condition}) {
        await (delivered ??= new Promise((resolve) => {
          const alive = setInterval(() => {}, 1000);
          Deno.addSignalListener("SIGTERM", () => resolve(clearInterval(alive)));
          Deno.kill(Deno.pid, "SIGTERM");
        }));
      }
      return original.apply(this, args);
    };`;
}

Deno.test("signals: an interrupted save keeps only the earlier backup, and an interrupted restore leaves no file", async () => {
  await using machines = new Machines("n1");
  machines.start("n1");
  // The backup must have several chunks.
  for (const key of "abcdef") await machines.put(key, "x".repeat(900_000), "n1");
  const backups = await Deno.makeTempDir({ dir: machines.directory });
  const save = ["snapshot", "save", `${backups}/monday`, ...machines.serversFlag("n1")];
  await machines.balsaOk(...save);
  const { ino } = await Deno.stat(`${backups}/monday`);
  await using saving = new RunningCommand(save, { preload: interruptAt("write", "true") });
  assertEquals(await saving.exit(), 143, saving.printed);
  assertStringIncludes(saving.printed, "monday was not saved");
  assertEquals([namesIn(backups), (await Deno.stat(`${backups}/monday`)).ino], [["monday"], ino]);

  const data = await Deno.makeTempDir({ dir: machines.directory });
  await using restoring = new RunningCommand(
    ["snapshot", "restore", `${backups}/monday`, "--id", "n1", "--data", data, ...machines.peersFlag(["n1"])],
    { preload: interruptAt("read", `fs.readdirSync(${JSON.stringify(data)}).length > 0`) },
  );
  assertEquals(await restoring.exit(), 143, restoring.printed);
  assertEquals(namesIn(data), []);
});

Deno.test("signals: an interrupted tls init leaves no key without its certificate", async () => {
  await using machines = new Machines("n1");
  const { directory } = machines;
  const openssl = "#!/bin/sh\n: >ca.key; : >ca.csr; kill -s TERM $PPID; exec sleep 50\n";
  await Deno.writeTextFile(`${directory}/openssl`, openssl, { mode: 0o755 });
  await using command = new RunningCommand(
    ["tls", "init", "--out", `${directory}/tls`, ...machines.peersFlag(["n1"])],
    {
      env: { PATH: `${directory}:${Deno.env.get("PATH")}` },
    },
  );
  assertEquals(await command.exit(), 143, command.printed);
  assertEquals(namesIn(`${directory}/tls`), []);
});

for (const [words, started] of [[["demo"], "put, append, get"], [["shards", "demo"], "clients start"]] as const) {
  Deno.test(`signals: an interrupted ${words.join(" ")} deletes its directory`, async () => {
    await using machines = new Machines("n1");
    const temporary = await Deno.makeTempDir({ dir: machines.directory });
    const preload = `
      const write = Deno.stdout.writeSync.bind(Deno.stdout);
      Deno.stdout.writeSync = (bytes) => {
        if (new TextDecoder().decode(bytes).includes("${started}")) {
          console.error([...Deno.readDirSync(Deno.env.get("TMPDIR"))].length + " directory");
          Deno.kill(Deno.pid, "SIGTERM");
        }
        return write(bytes);
      };`;
    await using command = new RunningCommand(words, { env: { TMPDIR: temporary }, preload });
    assertEquals(await command.exit(), 143, command.printed);
    assertStringIncludes(command.printed, "1 directory");
    assertEquals(namesIn(temporary), []);
  });
}
