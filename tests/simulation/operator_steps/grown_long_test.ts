/** Every pair of changes to a single node, and to one that has grown to three. */
import { testPairs } from "./pairs.ts";

testPairs("single");
testPairs("grown");
