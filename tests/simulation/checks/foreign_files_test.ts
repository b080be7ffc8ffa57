/** Tests that the check of foreign files can fail. */
import { assertRejects } from "@std/assert";
import { Simulation } from "../../../raft/testing/mod.ts";
import { withForeignFiles } from "./foreign_files.ts";
import { Violation } from "./violation.ts";

Deno.test("it is a violation to delete a foreign file, even if the disk is replaced later", async () => {
  for (const isReplaced of [false, true]) {
    using simulation = new Simulation({ seed: 1 });
    const live = async () => {
      const process = simulation.process("n1");
      await process.start().fileSystem("data").remove("upload-1.tmp");
      if (isReplaced) process.disk.restore("data", new Map());
    };
    await assertRejects(() => simulation.run(() => withForeignFiles(simulation, live)), Violation, "n1:data/upload-1");
  }
});
