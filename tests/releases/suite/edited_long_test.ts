/** Runs the released form of each edited file of quick and slow tests. `--filter kv/client/lock` selects by path. */
import { registerReleasedTests } from "./register.ts";

await registerReleasedTests("edited");
