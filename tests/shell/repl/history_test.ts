import { assertEquals } from "@std/assert";
import { History, historyFile, HistorySearch, maxHistoryLines } from "../../../shell/repl/history.ts";

async function inDirectory(body: (directory: string) => void): Promise<void> {
  const directory = await Deno.makeTempDir();
  try {
    body(directory);
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
}

Deno.test("the history file is in XDG_STATE_HOME, and falls back to the home directory", () => {
  const lookUp = (values: Record<string, string>) => (name: string) => values[name];
  assertEquals(historyFile(lookUp({ XDG_STATE_HOME: "/s", HOME: "/h" })), "/s/balsa/history");
  assertEquals(historyFile(lookUp({ XDG_STATE_HOME: "relative", HOME: "/h" })), "/h/.local/state/balsa/history");
  assertEquals(historyFile(lookUp({ HOME: "/h" })), "/h/.local/state/balsa/history");
  assertEquals(historyFile(lookUp({})), null);
});

Deno.test("lines are kept between runs, in a file that only its owner can read", () =>
  inDirectory((directory) => {
    const path = `${directory}/state/balsa/history`;
    const first = History.open(path);
    first.add("put a 1");
    first.add("   ");
    first.add("get a");
    assertEquals(History.open(path).lines, ["put a 1", "get a"]);
    if (Deno.build.os !== "windows") assertEquals((Deno.statSync(path).mode ?? 0) & 0o777, 0o600);
  }));

Deno.test("the oldest lines are dropped when the history exceeds its limit", () =>
  inDirectory((directory) => {
    const path = `${directory}/history`;
    Deno.writeTextFileSync(path, Array.from({ length: maxHistoryLines + 5 }, (_, index) => `get k${index}\n`).join(""));
    const lines = History.open(path).lines;
    assertEquals([lines.length, lines[0]], [maxHistoryLines, "get k5"]);
    assertEquals(Deno.readTextFileSync(path).split("\n").length, maxHistoryLines + 1);
  }));

Deno.test("an unusable history file is ignored", () =>
  inDirectory((directory) => {
    // Put a file where a directory is expected. Unlike missing permissions, this causes an error even for root.
    Deno.writeTextFileSync(`${directory}/blocked`, "");
    for (const path of [`${directory}/blocked/balsa/history`, directory, null]) {
      const history = History.open(path);
      history.add("get a");
      assertEquals(history.lines, []);
    }
  }));

Deno.test("Ctrl-R finds older lines that match; Enter accepts the match, and Escape restores the typed line", () => {
  const lines = ["get color", "put color blue", "status", "put size 5"];
  const press = (search: HistorySearch, keys: string): unknown[] =>
    [...keys].map((key) =>
      key === "^" ? search.press("\x12", { name: "r", ctrl: true }) : search.press(key, { name: key })
    );
  const search = new HistorySearch(lines, "typed");
  assertEquals(search.shown, { prompt: 'search "": ', line: "typed" });
  assertEquals(press(search, "put^^").map((shown) => (shown as { line: string }).line), [
    "put color blue",
    "put color blue",
    "put color blue",
    "put size 5",
    "put size 5",
  ]);
  assertEquals(search.press("\r", { name: "return" }), { end: "put size 5" });
  assertEquals(search.press("x", { name: "x" }), { prompt: 'no line with "putx": ', line: "" });
  assertEquals(search.press(undefined, { name: "backspace" }), { prompt: 'search "put": ', line: "put color blue" });
  assertEquals(search.press(undefined, { name: "escape" }), { end: "typed" });
});
