/** What an operator sees of a non-voter, on real nodes. */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { KvServer } from "../../../kv/mod.ts";
import { runProgram } from "../../../shell/program.ts";
import { freePorts } from "../../support/free_ports.ts";
import { until } from "../../support/until.ts";
import { RecordedOutput } from "../fakes.ts";

/** Runs a command, and returns its exit code, results and notes as lines of one string. */
async function balsa(...words: string[]): Promise<string> {
  const output = new RecordedOutput();
  const exitCode = await runProgram(words, output);
  return [exitCode, ...output.results, ...output.notes].join("\n");
}

async function get(address: string, path: string): Promise<string> {
  return await (await fetch(`http://${address}${path}`)).text();
}

Deno.test("a non-voter appears as such in commands and metrics, and takes scheduled backups", async () => {
  const dir = await Deno.makeTempDir({ prefix: "balsa-non-voters-" });
  await using stack = new AsyncDisposableStack();
  stack.defer(() => Deno.remove(dir, { recursive: true }));
  const [n1 = "", r1 = "", n1Http = "", r1Http = ""] = freePorts(4).map((port) => `127.0.0.1:${port}`);
  const node = (id: string, listen: string, http: string) => ({
    id,
    listen,
    http,
    dataDir: `${dir}/${id}`,
    onEvent() {},
  });
  const servers = ["--servers", n1];
  {
    await using _voter = await KvServer.start({ ...node("n1", n1, n1Http), peers: { n1 } });
    {
      const backups = { directory: `${dir}/backups`, everyMs: 1_000 };
      await using _nonVoter = await KvServer.start({ ...node("r1", r1, r1Http), join: [n1], backups });
      assertMatch(
        await balsa("member", "add", "r1", r1, "--non-voter", ...servers),
        /^0\n.*r1 is a non-voter: 1 voter/s,
      );
      assertMatch(await balsa("member", "list", ...servers), /\nr1 +\S+ +non-voter +yes/);
      assertMatch(await balsa("status", "--servers", r1), / r1 .* non-voter /);
      assertEquals(JSON.parse(await get(n1Http, "/status.json")).nonVoters, ["r1"]);
      const metrics = await get(n1Http, "/metrics");
      assertStringIncludes(metrics, 'balsa_members{kind="learner"} 0\nbalsa_members{kind="non_voter"} 1');
      assertStringIncludes(metrics, 'balsa_member_lag_entries{member="r1",kind="non_voter"}');
      assertStringIncludes(metrics, "\nbalsa_is_non_voter 0");
      assertStringIncludes(await get(r1Http, "/metrics"), "\nbalsa_is_non_voter 1");
      const isSaved = async () => /^balsa_backup_timestamp_seconds [1-9]/m.test(await get(r1Http, "/metrics"));
      await until("a scheduled backup", isSaved, { timeoutMs: 20_000 });
    }
    await until("the leader to miss r1", async () => /non-voter +no /.test(await balsa("member", "list", ...servers)));
    assertMatch(await balsa("status", "--check", ...servers), /^0\n.*no response from the non-voter r1 at/s);
    assertStringIncludes(await balsa("upgrade", "status", ...servers), "start or remove the non-voter r1");
  }
  assertMatch(await balsa("disk", "inspect", `${dir}/r1`), /voters n1#\w+, non-voters r1#\w+/);
  const warning = "No write waited for the non-voter r1, so its log may lag by any amount.";
  assertStringIncludes(await balsa("disk", "recover", `${dir}/r1`), warning);
  assertStringIncludes(await balsa("disk", "recover", `${dir}/r1`, "--accept-loss"), warning);
  assertMatch(await balsa("disk", "adopt", `${dir}/n1`), /It lists no other voter.*member add r1 \S+ --non-voter/s);
});
