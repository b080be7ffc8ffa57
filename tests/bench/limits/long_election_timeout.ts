/**
 * The nodes of `--small` preload this module, which gives them an election timeout of 1.5 s. On a crowded machine, a
 * process may wait for a core for longer than the default.
 *
 * @module
 */
import { defaultTiming } from "../../../raft/node/contracts/timing.ts";

Object.assign(defaultTiming, { electionTimeoutTicks: 60 });
