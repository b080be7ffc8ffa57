/**
 * Connects speculative execution to a service.
 *
 * @module
 */
import { defaultTiming, electionTimeoutMs } from "../../node/contracts/timing.ts";
import type { ServedMachine } from "../../rsm/service/served_machine.ts";
import type { Speculation } from "../../rsm/service/server/speculation.ts";
import { realPlatform } from "../../server/open.ts";
import { askVoters } from "../../server/status.ts";
import { SpeculativeExecutor } from "./executor.ts";
import { maxSurveyMs, Overruns } from "./overruns.ts";
import { type SpeculativeReplica, SpeculativeSessions } from "./speculative_sessions.ts";

/**
 * Lets a `Service` run a machine with `running` or `repeat`: `Service.start(machine, options, { speculate })`. Only the
 * leader runs such a machine's commands, and the replicas replay their changes.
 */
export function speculate<Command, Result, Query, Answer>(
  machine: ServedMachine<Command, Result, Query, Answer>,
): Speculation<Command, Result, Query, Answer> {
  const sessions = new SpeculativeSessions(machine);
  return {
    sessions,
    reportTo(emit) {
      sessions.emit = emit;
    },
    createExecutor({ opened, replica }, { timing, clusterName = "balsa", platform: { clock, random } = realPlatform }) {
      if (machine.running === undefined) return null;
      const { emit } = opened;
      const overruns = new Overruns({
        clock,
        electionTimeoutMs: electionTimeoutMs({ ...defaultTiming, ...timing }),
        emit,
        askVoters: (signal) => askVoters(opened, { clusterName, timeoutMs: maxSurveyMs, signal }),
      });
      return new SpeculativeExecutor({
        sessions,
        replica: replica as SpeculativeReplica<Command, Result, Query, Answer>,
        clock: opened.clock,
        random,
        overruns,
        emit,
      });
    },
  };
}
