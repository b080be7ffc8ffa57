/** The default quota of a state, in processes whose heaps are laid out as containers, workers and flags do it. */
import { assertEquals } from "@std/assert";
import { configFlags } from "../../support/deno_config.ts";
import { slow } from "../../support/slow.ts";
import { Subprocess } from "../../support/subprocess.ts";
import type { Surroundings } from "./default_quota_probe.ts";

interface Row extends Surroundings {
  readonly name: string;
  readonly v8Flags?: string;
  readonly quotaMiB: number;
}

/** What V8 chooses on Node in a container of 256 or 512 MiB, without any flag. */
const smallHeap = { v8Flags: "--max-heap-size=259,--max-semi-space-size=1", nodeOptions: "" };

// An old generation of 256 MiB gives 157 MiB, and one of 64 MiB gives 29.
const rows: readonly Row[] = [
  { name: "a container of 512 MiB", ...smallHeap, containerMiB: 512, quotaMiB: 143 },
  { name: "a container of 256 MiB", ...smallHeap, containerMiB: 256, quotaMiB: 56 },
  {
    name: "a worker with the young generation of Node 24",
    worker: { maxOldGenerationSizeMb: 64, maxYoungGenerationSizeMb: 192 },
    quotaMiB: 29,
  },
  {
    name: "a worker with a small young generation",
    worker: { maxOldGenerationSizeMb: 256, maxYoungGenerationSizeMb: 8 },
    quotaMiB: 157,
  },
  {
    name: "a worker whose limit a flag overrides",
    v8Flags: "--max-old-space-size=256",
    worker: { maxOldGenerationSizeMb: 64, maxYoungGenerationSizeMb: 48 },
    quotaMiB: 157,
  },
  {
    name: "Deno's flags for both generations",
    v8Flags: "--max-old-space-size=256,--max-semi-space-size=64",
    quotaMiB: 157,
  },
  {
    name: "Node's flag for the old generation",
    v8Flags: "--max-old-space-size=256,--max-semi-space-size=16",
    nodeOptions: "--max-old-space-size=256",
    quotaMiB: 157,
  },
  {
    name: "Node's flag for the young generation, and a flag that is meant for a child",
    v8Flags: "--max-old-space-size=256,--max-semi-space-size=64",
    nodeOptions: "--max_semi_space_size=64 --max-old-space-size=4096",
    quotaMiB: 157,
  },
];

for (const { name, v8Flags, quotaMiB, ...surroundings } of rows) {
  slow.test(`default quota: ${name}`, async () => {
    await using probe = new Subprocess([
      Deno.execPath(),
      "run",
      "-qA",
      ...await configFlags(),
      ...v8Flags === undefined ? [] : [`--v8-flags=${v8Flags}`],
      import.meta.resolve("./default_quota_probe.ts"),
      JSON.stringify(surroundings),
    ]);
    assertEquals(await probe.exit(), 0, probe.printed);
    assertEquals(Math.floor(Number(probe.output) / 2 ** 20), quotaMiB);
  });
}
