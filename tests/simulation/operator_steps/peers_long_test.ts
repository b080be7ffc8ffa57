/** Every pair of changes to three nodes with `--peers`. */
import { testPairs } from "./pairs.ts";

testPairs("peers");
