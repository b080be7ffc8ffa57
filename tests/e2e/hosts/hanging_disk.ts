/**
 * Preloaded into a node: every fsync of a file hangs while the file that `HANG_FILE` names exists.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { RealFileSystem } from "../../../raft/common/platform/real_file_system.ts";

const hangFile = Deno.env.get("HANG_FILE") ?? "";
const { open } = RealFileSystem.prototype;

RealFileSystem.prototype.open = async function (...given) {
  const file = await open.apply(this, given);
  const sync = file.sync.bind(file);
  file.sync = async () => {
    while (existsSync(hangFile)) await setTimeout(20);
    await sync();
  };
  return file;
};
