/**
 * Backups through pipes, of a cluster and of a sharded store.
 *
 * @module
 */
import { assertEquals, assertMatch } from "@std/assert";
import { Clerk, KvServer, ShardClerk, ShardController, ShardServer } from "../../../mod.ts";
import { freePorts } from "../../support/free_ports.ts";
import { balsa } from "../../support/machines.ts";
import { testNeeding } from "../../support/requirements.ts";

/** Runs a pipeline in which `$D` is `directory`, and checks that it leaves no temporary file. */
async function pipeline(directory: string, line: string): Promise<{ code: number; out: string; err: string }> {
  const env = { D: directory, TMPDIR: await Deno.makeTempDir({ dir: directory }) };
  const script = `set -o pipefail; words=("$@"); balsa() { "\${words[@]}" "$@"; }; ${line}`;
  const args = ["-c", script, "bash", Deno.execPath(), ...balsa];
  const { code, stdout, stderr } = await new Deno.Command("bash", { args, env, stdin: "null" }).output();
  assertEquals([...Deno.readDirSync(env.TMPDIR)], []);
  return { code, out: new TextDecoder().decode(stdout), err: new TextDecoder().decode(stderr) };
}

for (const isSharded of [false, true]) {
  const snapshot = isSharded ? "balsa shards snapshot" : "balsa snapshot";
  testNeeding("bash", "gzip")(
    `${snapshot}: gzip and back restores every key, and a broken pipeline fails`,
    async () => {
      await using stack = new AsyncDisposableStack();
      const directory = stack.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
      const [old = "", oldGroup = "", restored = "", group = ""] = freePorts(4).map((port) => `127.0.0.1:${port}`);
      const node = (id: string, listen: string) => ({
        id,
        listen,
        peers: { [id]: listen },
        dataDir: `${directory}/${id}`,
        onEvent() {},
      });
      const start = async (id: string, address: string, groupAddress: string): Promise<void> => {
        stack.use(
          await KvServer.start({ ...node(id, address), clusterName: isSharded ? "shard-controller" : "balsa" }),
        );
        if (!isSharded) return;
        stack.use(await ShardServer.start({ ...node(`${id}-group`, groupAddress), group: 1, controllers: [address] }));
      };
      const connect = (address: string) => stack.use(new (isSharded ? ShardClerk : Clerk)([address]));
      const expect = async (line: string, code: number, message: RegExp): Promise<string> => {
        const outcome = await pipeline(directory, line);
        assertEquals(outcome.code, code, outcome.err);
        assertMatch(outcome.err, message);
        return outcome.out;
      };

      await start("old", old, oldGroup);
      if (isSharded) await stack.use(new ShardController([old], { shardCount: 4 })).join({ 1: [oldGroup] });
      const values = Array.from({ length: 500 }, () => crypto.randomUUID().repeat(100));
      const writer = connect(old);
      await Promise.all(values.map((value, at) => writer.put(`key ${at}`, value)));
      const save = `${snapshot} save - --servers ${old}`;
      await expect(`${save} | gzip > $D/backup.gz`, 0, /^Saved .* to standard output\n$/);
      await expect(`${save} | head -c 1`, 1, /^balsa: Cannot write the backup to standard output: .*incomplete\n$/);
      if (!isSharded) assertEquals(await expect(`${save} --cluster other`, 1, /Cannot save the backup: /), "");
      assertMatch(await expect(`gunzip < $D/backup.gz | ${snapshot} verify -`, 0, /^$/), /is intact: .* 500 keys/);
      await expect(`${snapshot} verify $D/backup.gz`, 1, /\(gzip\); unpack it first/);
      await expect(`${snapshot} verify <(:)`, 1, /it is a pipe; .* with - as the file/);
      const keys = `printf 'key,value\\ncolor,blue\\n' | gzip`;
      const importing = `${snapshot.replace("snapshot", "import")} --servers ${old}`;
      await expect(`${keys} | ${importing}`, 0, /1 key imported\n$/);
      // A short stream is refused before any write. A long one is partly written before its checksum arrives.
      await expect(`${keys} | head -c -1 | ${importing}`, 1, /^balsa: .* damaged gzip file .*\n$/);
      const manyKeys = `printf 'k%s,%05000d\\n' {1..600} | gzip`;
      await expect(`${manyKeys} | head -c -1 | ${importing}`, 1, /keys imported\n.*values may be wrong/s);

      const target = isSharded
        ? `--servers ${restored} --group 1=${group}`
        : `--id new --peers new=${restored} --data $D/new`;
      const restore = `${snapshot} restore - ${target}`;
      if (isSharded) await start("new", restored, group);
      await expect(
        `gunzip < $D/backup.gz | head -c -1 | ${restore}`,
        1,
        /standard input: it is damaged, or an incomplete/,
      );
      await expect(`gunzip < $D/backup.gz | ${restore}`, 0, /access tokens/);
      if (!isSharded) await start("new", restored, group);
      const reader = connect(restored);
      assertEquals(await Promise.all(values.map((_, at) => reader.get(`key ${at}`))), values);
    },
  );
}
