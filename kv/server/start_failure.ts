/**
 * The advice for a store whose snapshot has wrong contents.
 *
 * @module
 */
import { WrongContentsError } from "../state/corruption.ts";
import { shellWord } from "../../raft/common/errors/advice.ts";

/** Throws the error of a failed start, with the next steps if it is a {@link WrongContentsError}. */
export function rethrowWithAdvice(error: unknown, dataDir: string): never {
  if (!(error instanceof WrongContentsError)) throw error;
  const path = shellWord(dataDir);
  throw new WrongContentsError(
    `Cannot load the store in ${dataDir}: a value was already wrong when its snapshot was saved (${error.message}). ` +
      `The other keys are not lost: \`balsa disk export ${path}\` prints them. If the other members still serve, ` +
      `replace this node. Otherwise, \`balsa disk recover ${path} --accept-loss\` makes it start again`,
  );
}
