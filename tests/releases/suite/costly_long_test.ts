/** Runs the released tests for which only `test:weekly` has time; see `select.ts`. */
import { registerReleasedTests } from "./register.ts";

await registerReleasedTests("costly");
