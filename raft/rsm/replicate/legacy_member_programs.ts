/**
 * Checks that every member has a command before it is called. This serves a cluster that still runs at the cluster
 * version of early 0.1, in which every replica runs each command.
 *
 * @module
 */
import { checksumOfText } from "../../common/encoding/checksums.ts";
import type { ClusterStatus, MemberReport } from "../../server/status.ts";
import { CallError } from "../service/client/contracts/call_error.ts";

/** Checksums of the commands' sources, by name. */
export type CommandSources = Readonly<Record<string, number>>;

/** Returns the checksum of each command's source code, keyed by command name. */
export function sourcesOf(commands: Readonly<Record<string, unknown>>): CommandSources {
  return Object.fromEntries(Object.entries(commands).map(([name, command]) => [name, checksumOfText(String(command))]));
}

/**
 * Options of {@link MemberPrograms}, which compares the commands of this program with those of the other members. The
 * other members may run a different version of the program.
 *
 * A member stops when it applies a command that its program lacks. If a member has a different function under the same
 * name, its state diverges, and it stops as soon as the replicas compare their states. To prevent this, each node lists
 * its commands in its status, with checksums of their source code. A node checks all members before it calls a command
 * for the first time.
 */
export interface MemberProgramsOptions {
  /** This program's commands. */
  readonly sources: CommandSources;
  /** Asks all members for their status. */
  readonly clusterStatus: () => Promise<ClusterStatus>;
  /** Called with a warning if members have different functions for one name. */
  readonly warn: (message: string) => void;
}

/** The program of a member. */
interface Program {
  readonly id: string;
  readonly commands: ReadonlyMap<string, unknown>;
}

/** See {@link MemberProgramsOptions}. */
export class MemberPrograms {
  readonly #options: MemberProgramsOptions;
  /** Commands that all responding members have. */
  readonly #shared = new Set<string>();
  /** The pending status request to all members, shared by concurrent calls. */
  #asking: Promise<readonly Program[]> | null = null;

  constructor(options: MemberProgramsOptions) {
    this.#options = options;
  }

  /**
   * Whether {@link check} can be skipped for a command because all members are known to have it. The check is also
   * skipped for a command that this program lacks, because the leader rejects unknown commands.
   */
  isShared(name: string): boolean {
    return this.#shared.has(name) || !Object.hasOwn(this.#options.sources, name);
  }

  /**
   * Rejects if a member lacks the command. Unresponsive members are assumed to have it, because a member that is down
   * must not block calls.
   */
  async check(name: string): Promise<void> {
    this.#asking ??= this.#ask().finally(() => {
      this.#asking = null;
    });
    const lacking = (await this.#asking).filter(({ commands }) => !commands.has(name));
    if (lacking.length === 0) return;
    throw new CallError(
      "notDone",
      "invalid",
      `Cannot call ${name} yet: it is missing on ${namesOf(lacking)}. First start every member with the new program`,
    );
  }

  /**
   * Requests the status of all members, and checks all commands at once. Checking each command separately would be
   * slow, because an unresponsive member delays each status request by a second.
   */
  async #ask(): Promise<readonly Program[]> {
    const { sources, clusterStatus, warn } = this.#options;
    const programs = (await clusterStatus()).members.flatMap(programOf);
    for (const [name, source] of Object.entries(sources)) {
      if (this.#shared.has(name) || programs.some(({ commands }) => !commands.has(name))) continue;
      this.#shared.add(name);
      const differing = programs.filter(({ commands }) => commands.get(name) !== source);
      if (differing.length === 0) continue;
      warn(
        `The command ${name} has different source code on ${namesOf(differing)}. If it behaves differently there, ` +
          "the replicas will diverge and nodes will stop: give the changed command a new name",
      );
    }
    return programs;
  }
}

/** Returns the program of a member that has answered. */
function programOf(member: MemberReport): Program[] {
  const commands = member.kind === "up" ? member.status.figures.commands : undefined;
  return typeof commands === "string"
    ? [{ id: member.id, commands: new Map(Object.entries(JSON.parse(commands))) }]
    : [];
}

function namesOf(programs: readonly Program[]): string {
  return programs.map(({ id }) => id).join(" and ");
}
