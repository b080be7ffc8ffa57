import type { FrameAssembler, FrameProblem } from "../../../raft/wire/frame.ts";

/** Feeds a chunk to an assembler, and passes each item to `receive`. Returns the stream's problem, if any. */
export function pushChunk(
  assembler: FrameAssembler,
  chunk: Uint8Array,
  receive: (item: Uint8Array, isOwn: boolean) => void = () => {},
): FrameProblem | null {
  assembler.feed(chunk);
  for (let item = assembler.next(); item !== null; item = assembler.next()) receive(item, assembler.isOwn);
  return assembler.problem;
}
