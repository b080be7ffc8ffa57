/**
 * The coordinator client, and job submission.
 *
 * @module
 */
import { coordinatorProtocol } from "../protocol/codec.ts";
import { CoordinatorUnreachableError, invalidArgument, JobError } from "../errors.ts";
import { type MapInput, writeInputs } from "../input/inputs.ts";
import { hashModule } from "../job.ts";
import { maxMessageCharacters } from "../limits.ts";
import type { Command, CommandResult, JobSettings } from "../protocol/protocol.ts";
import type { CoordinatorQuery, MapReduceStatus } from "../protocol/status.ts";
import { truncate } from "../../raft/common/encoding/truncate.ts";
import { realNetwork } from "../../raft/common/platform/real_network.ts";
import { CallError } from "../../raft/rsm/service/client/contracts/call_error.ts";
import { ServiceClient } from "../../raft/rsm/service/client/client.ts";
import {
  type ServiceCallOptions,
  serviceClientKinds,
  type ServiceClientOptions,
} from "../../raft/rsm/service/client/contracts/options.ts";
import { type Kinds, OptionsCheck, platformNames } from "../../raft/common/arguments.ts";
import { absolutePath } from "../../raft/common/platform/paths.ts";

/** Options of a {@link CoordinatorClient}; all have defaults. The default of `timeoutMs` is 30 seconds. */
export interface CoordinatorClientOptions extends Partial<Omit<ServiceClientOptions, "onWaiting">> {
  /** Cancels all calls when aborted. */
  readonly signal?: AbortSignal | undefined;
  /** Called once, with the reason, when calls have waited for a while without an answer. It must not throw. */
  readonly onWaiting?: (problem: string) => void;
}

/** The expected type of each of the {@link CoordinatorClientOptions}, for validation at run time. */
export const coordinatorClientKinds: Kinds<CoordinatorClientOptions> = { ...serviceClientKinds, signal: "signal" };

const clientCheck = new OptionsCheck<CoordinatorClientOptions>(invalidArgument, coordinatorClientKinds, {
  ignored: [...platformNames, "servers"],
});

/** Sends commands and queries to the coordinators' leader. */
export class CoordinatorClient implements AsyncDisposable {
  readonly #addresses: string;
  readonly #client: ServiceClient<Command, CommandResult, CoordinatorQuery, MapReduceStatus>;
  readonly #signal: AbortSignal | undefined;
  /** Whether `onWaiting` has been called since the last answer. */
  #hasReportedWaiting = false;

  /**
   * `addresses` are the `HOST:PORT` addresses of the cluster's coordinators: at least one, preferably all. The client
   * connects when the first call is made.
   */
  constructor(addresses: readonly string[], options: CoordinatorClientOptions = {}) {
    clientCheck.assert("new CoordinatorClient()", options, { addresses: [addresses, "strings"] });
    if (addresses.length === 0) throw new JobError("Cannot find the coordinators: give at least one HOST:PORT");
    const { timeoutMs = 30_000, network = realNetwork, signal, onWaiting } = options;
    this.#addresses = addresses.join(", ");
    this.#signal = signal;
    this.#client = new ServiceClient(addresses, coordinatorProtocol, {
      ...options,
      isWrapped: true,
      timeoutMs,
      network,
      onWaiting: ({ server, detail }) => {
        if (this.#hasReportedWaiting) return;
        this.#hasReportedWaiting = true;
        onWaiting?.(
          `no coordinator leader has answered yet (${server}: ${detail || "no answer"}); retrying for ${
            timeoutMs / 1000
          } s in total`,
        );
      },
    });
  }

  /**
   * Executes a command. If the command has a `message`, it is truncated to the length that the coordinator accepts.
   * Rejects with a {@link JobError} or a {@link CoordinatorUnreachableError}.
   */
  async command(command: Command): Promise<CommandResult> {
    clientCheck.assertArguments("command()", { command: [command, "object"] });
    const bounded = "message" in command
      ? { ...command, message: truncate(command.message, maxMessageCharacters) }
      : command;
    return await this.#call((options) => this.#client.execute(bounded, options));
  }

  /** Returns the status of jobs and workers, limited to one job if `job` is given. Rejects like {@link command}. */
  async status(job: string | null = null): Promise<MapReduceStatus> {
    clientCheck.assertArguments("status()", { job: [job ?? "", "string"] });
    return await this.#call((options) => this.#client.read({ job }, options));
  }

  /** Closes the connection. Unfinished calls are rejected. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.#client[Symbol.asyncDispose]();
  }

  async #call<Answer>(ask: (options: ServiceCallOptions) => Promise<Answer>): Promise<Answer> {
    const signal = this.#signal;
    try {
      const answer = await ask({ signal });
      this.#hasReportedWaiting = false;
      return answer;
    } catch (error) {
      signal?.throwIfAborted();
      if (!(error instanceof CallError)) throw error;
      // The client's session has expired. The command may have been executed, but it is idempotent, so retrying is
      // safe.
      if (error.reason === "expired") return await this.#call(ask);
      if (["invalid", "forbidden", "replaced"].includes(error.reason)) throw new JobError(error.message);
      throw new CoordinatorUnreachableError(
        `Cannot reach a coordinator leader at ${this.#addresses} (${error.message}); check that a majority of the coordinators ` +
          "is running, or give other addresses",
      );
    }
  }
}

/** The argument of {@link submitJob}. Each worker resolves relative directories against its own working directory. */
export type JobDescription = Omit<JobSettings, "moduleHash"> & {
  /** The input files of each map task. */
  readonly inputs: readonly (readonly string[])[];
};

const jobKinds: Kinds<JobDescription> = {
  job: "string",
  module: "string",
  inputs: "array",
  inputDirectory: "string",
  workDirectory: "string",
  outputDirectory: "string",
  reduces: "number",
  parameters: "array",
  leaseMs: "number",
};
const jobCheck = new OptionsCheck<JobDescription>(invalidArgument, jobKinds, { required: Object.keys(jobKinds) });

/** Submits a job and creates its work directory. Rejects with {@link JobError} if the coordinator refuses the job. */
export async function submitJob(client: CoordinatorClient, description: JobDescription): Promise<void> {
  jobCheck.assert("submitJob()", description, { client: [client, "object"] });
  for (const paths of description.inputs) {
    jobCheck.assertArguments("submitJob()", { "an item of inputs": [paths, "strings"] });
  }
  await submitTasks(client, description);
}

/** Like {@link submitJob}, but a map task may read parts of files. */
export async function submitTasks(
  client: CoordinatorClient,
  description: Omit<JobDescription, "inputs"> & { readonly inputs: readonly (readonly MapInput[])[] },
): Promise<void> {
  const { inputs, ...settings } = description;
  await writeInputs(absolutePath(settings.workDirectory), inputs);
  const moduleHash = await hashModule(settings.module);
  const result = await client.command({ kind: "submit", spec: { ...settings, moduleHash, maps: inputs.length } });
  if (result.kind === "refused") throw new JobError(`The coordinator refused the job: ${result.message}`);
}
