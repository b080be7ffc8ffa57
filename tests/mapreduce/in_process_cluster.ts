/**
 * A coordinator, a job and workers in the test's own process.
 *
 * @module
 */
import {
  CoordinatorClient,
  CoordinatorServer,
  type JobDescription,
  runWorker,
  submitJob,
} from "../../mapreduce/mod.ts";
import { JobDirectory } from "./job_runs.ts";

/** A job that counts words. */
export const countingJob = `
  export const map = (_name, text) => text.split(/\\s+/).filter(Boolean).map((key) => ({ key, value: "1" }));
  export const reduce = (_key, values) => String([...values].length);
`;

/** A coordinator and its client, with a temporary directory for the job's files. */
export class MapReduceCluster implements AsyncDisposable {
  private constructor(
    readonly directory: JobDirectory,
    readonly server: CoordinatorServer,
    readonly client: CoordinatorClient,
  ) {}

  static async open(): Promise<MapReduceCluster> {
    const directory = await JobDirectory.create();
    const server = await CoordinatorServer.start({
      id: "c1",
      listen: "127.0.0.1:0",
      peers: { c1: "127.0.0.1:0" },
      dataDir: `${directory.path}/c1`,
    });
    return new MapReduceCluster(directory, server, new CoordinatorClient([server.address]));
  }

  async submit(source: string, changes: Partial<JobDescription> = {}): Promise<void> {
    const { path } = this.directory;
    await Deno.writeTextFile(`${path}/job.ts`, source);
    const spec = {
      job: "j1",
      module: `file://${path}/job.ts`,
      inputDirectory: path,
      inputs: [["a.txt"], ["b.txt"]],
      reduces: 2,
      workDirectory: `${path}/work`,
      outputDirectory: `${path}/out`,
      parameters: [],
      leaseMs: 30_000,
      ...changes,
    };
    await Deno.writeTextFile(`${path}/a.txt`, "one two two");
    await Deno.writeTextFile(`${path}/b.txt`, "two three");
    await submitJob(this.client, spec);
  }

  /** Runs a worker that returns when no job is running. */
  work(worker: string, onEvent: (text: string) => void = () => {}): Promise<void> {
    return runWorker({ servers: [this.server.address], worker, exitWhenIdle: true, onEvent });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.client[Symbol.asyncDispose]();
    await this.server[Symbol.asyncDispose]();
    await this.directory[Symbol.asyncDispose]();
  }
}

/** The output of {@link countingJob}. */
export const counts = ["one\t1", "three\t1", "two\t3"];
