/**
 * Encodes log entries, configurations and snapshot metadata as CBOR. The encoding is the same on disk and on the wire,
 * and each item is a CBOR array:
 *
 * ```text
 * EntryId       = [index, term]
 * Configuration = [[[member id, address, votes], …], [former address, …], version]     members sorted by id, no duplicates
 *                 votes: 0 for a learner, 1 for a voter. During joint consensus:
 *                        1 for a voter of C_new only, 2 for a voter of C_old only, 3 for a voter of both,
 *                        4 for a voter of C_old that is a learner in C_new
 *                        At any time, 8 for a learner that is a non-voter; since version 10
 *                 version: the cluster version, omitted if it is 3; see `core/version.ts`
 * SnapshotMeta  = [EntryId, Configuration]
 * Entry         = [index, term, kind, clusterTimeMs, payload, elapsedMs]
 *                 kind 0, a command:         payload is the command's byte string
 *                 kind 1, a no-op:           payload is null
 *                 kind 2, a configuration:   payload is a Configuration
 *                 kind 3, a recovery:        payload is the Configuration of the recovered cluster; since version 5
 *                 kind 4, a dated recovery:  payload is [recoveredAtMs, Configuration]; since version 7
 *                 elapsedMs: omitted unless the wall clock may have jumped; since version 7
 * ```
 *
 * All numbers are unsigned. The index and term are at most 2^52, and in an entry they are at
 * least 1. Member ids have 1 to 64 UTF-16 code units and are sorted by code unit. Addresses have at most 261
 * characters.
 *
 * @module
 */
import {
  type Configuration,
  type Entry,
  type EntryId,
  maxTerm,
  type NodeId,
  type SnapshotMeta,
} from "../../core/types.ts";
import type { CborReader } from "./cbor_reader.ts";
import { CborError } from "./cbor_value.ts";
import type { CborWriter } from "./cbor_writer.ts";
import { type Layout, struct, text, unsigned } from "./layout.ts";

const commandKind = 0;
const noOpKind = 1;
const configurationKind = 2;
const recoveryKind = 3;
const datedRecoveryKind = 4;

/** Maximum length of a {@link NodeId}. */
const maxNodeIdLength = 64;

/** Whether `text` can be a member id. */
export function isNodeId(text: string): boolean {
  return text.length >= 1 && text.length <= maxNodeIdLength;
}

/** Writes an entry. */
export function writeEntry(writer: CborWriter, entry: Entry): void {
  writer.array(entry.elapsedMs === undefined ? 5 : 6);
  writeRequiredFields(writer, entry);
  if (entry.elapsedMs !== undefined) writer.integer(entry.elapsedMs);
}

function writeRequiredFields(writer: CborWriter, entry: Entry): void {
  writer.integer(entry.index);
  writer.integer(entry.term);
  switch (entry.kind) {
    case "command":
      writer.integer(commandKind);
      writer.integer(entry.clusterTimeMs);
      return writer.bytes(entry.data);
    case "noop":
      writer.integer(noOpKind);
      writer.integer(entry.clusterTimeMs);
      return writer.null();
    case "configuration":
      if (entry.recoveredAtMs !== undefined) writer.integer(datedRecoveryKind);
      else writer.integer(entry.isRecovery === true ? recoveryKind : configurationKind);
      writer.integer(entry.clusterTimeMs);
      if (entry.recoveredAtMs !== undefined) {
        writer.array(2);
        writer.integer(entry.recoveredAtMs);
      }
      return writeConfiguration(writer, entry.configuration);
  }
}

/**
 * Reads an entry. A command's data comes from `reader.bytes()`, so it is usually a subarray of the input. Throws a
 * {@link CborError} if the entry is invalid.
 */
export function readEntry(reader: CborReader): Entry {
  const count = reader.array();
  if (count === 5) return readRequiredFields(reader);
  if (count === 6) return { ...readRequiredFields(reader), elapsedMs: reader.unsigned() };
  throw new CborError(`Cannot decode an entry: an array of 5 or 6 items expected, found ${count}`);
}

function readRequiredFields(reader: CborReader): Entry {
  const index = readPosition(reader);
  const term = readPosition(reader);
  if (index === 0 || term === 0) {
    throw new CborError(`Cannot decode an entry: index ${index}, term ${term}; both must be at least 1`);
  }
  const kind = reader.unsigned();
  const clusterTimeMs = reader.unsigned();
  switch (kind) {
    case commandKind:
      return { kind: "command", index, term, clusterTimeMs, data: reader.bytes() };
    case noOpKind:
      if (reader.nullable(() => reader.skip()) !== null) throw new CborError("Cannot decode a no-op: it has a payload");
      return { index, term, kind: "noop", clusterTimeMs };
    case configurationKind:
      return { index, term, kind: "configuration", clusterTimeMs, configuration: readConfiguration(reader) };
    case recoveryKind: {
      const configuration = readConfiguration(reader);
      return { index, term, kind: "configuration", clusterTimeMs, configuration, isRecovery: true };
    }
    case datedRecoveryKind: {
      reader.expectArray(2);
      const recoveredAtMs = reader.unsigned();
      const configuration = readConfiguration(reader);
      return { index, term, kind: "configuration", clusterTimeMs, configuration, isRecovery: true, recoveredAtMs };
    }
    default:
      throw new CborError(`Cannot decode an entry: its kind ${kind} is unknown; it may come from a newer version`);
  }
}

/** Maximum length of a member's address: a host name of 253 characters, brackets, a colon and a port. */
const maxAddressLength = 261;

/** The cluster version to assume if an encoded configuration has no version field. */
const impliedVersion = 3;

/**
 * Bits of a member's `votes` field. The first bit marks a current voter (during joint consensus, a voter of C_new). The
 * second bit marks a voter of C_old.
 */
const votesNow = 1;
const votedBefore = 2;
/** The whole value of `votes` for a member that is a voter in C_old and a learner in C_new. */
const demoted = 4;
/** The whole value of `votes` for a non-voter. Older releases reject it, so none of them can promote the member. */
const neverVotes = 8;

/** Writes a configuration. */
export function writeConfiguration(writer: CborWriter, configuration: Configuration): void {
  const { voters, outgoing, learners, addresses, formerAddresses, version } = configuration;
  const members = [...new Set([...voters, ...outgoing, ...learners])].sort();
  // Use sets, because a hostile frame can have 65,536 members, and comparing all pairs of them would take seconds.
  const now = new Set(voters);
  const before = new Set(outgoing);
  const learns = new Set(learners);
  const nonVoters = new Set(configuration.nonVoters);
  writer.array(version === impliedVersion ? 2 : 3);
  writer.array(members.length);
  for (const member of members) {
    writer.array(3);
    writer.text(member);
    writer.text(addresses.get(member) ?? "");
    if (nonVoters.has(member)) writer.integer(neverVotes);
    else if (before.has(member) && learns.has(member)) writer.integer(demoted);
    else writer.integer((now.has(member) ? votesNow : 0) + (before.has(member) ? votedBefore : 0));
  }
  writer.array(formerAddresses.length);
  for (const address of formerAddresses) writer.text(address);
  if (version !== impliedVersion) writer.integer(version);
}

/** Reads a configuration and checks the rules of {@link Configuration}. Throws {@link CborError}. */
export function readConfiguration(reader: CborReader): Configuration {
  const fields = reader.array();
  if (fields !== 2 && fields !== 3) throw new CborError(`Cannot decode a configuration: it has ${fields} fields`);
  const voters: NodeId[] = [];
  const outgoing: NodeId[] = [];
  const learners: NodeId[] = [];
  const nonVoters: NodeId[] = [];
  const addresses = new Map<NodeId, string>();
  let previous = "";
  const count = reader.array();
  for (let at = 0; at < count; at++) {
    reader.expectArray(3);
    const member = readNodeId(reader);
    // An id is never empty, so the first id always sorts after "".
    if (member <= previous) {
      throw new CborError("Cannot decode a configuration: members must ascend, without duplicates");
    }
    previous = member;
    addresses.set(member, readAddress(reader));
    const votes = reader.unsigned();
    if (votes > demoted && votes !== neverVotes) {
      throw new CborError(`Cannot decode a configuration: a member's votes field has the invalid value ${votes}`);
    }
    if ((votes & votesNow) !== 0) voters.push(member);
    if ((votes & votedBefore) !== 0 || votes === demoted) outgoing.push(member);
    if (votes === 0 || votes === demoted || votes === neverVotes) learners.push(member);
    if (votes === neverVotes) nonVoters.push(member);
  }
  if (voters.length === 0) throw new CborError("Cannot decode a configuration: it has no voters");
  const formerAddresses = Array.from({ length: reader.array() }, () => readAddress(reader));
  const version = fields === 2 ? impliedVersion : reader.unsigned();
  return {
    voters,
    outgoing,
    learners,
    ...(nonVoters.length > 0 && { nonVoters }),
    addresses,
    formerAddresses,
    version,
  };
}

function readAddress(reader: CborReader): string {
  const address = reader.text();
  if (address.length <= maxAddressLength) return address;
  throw new CborError(`Cannot accept an address of ${address.length} characters: ${maxAddressLength} is the limit`);
}

// The layouts of these types, for use in other formats.
export const position: Layout<number> = { ...unsigned, read: readPosition };
export const nodeId: Layout<NodeId> = { ...text, read: readNodeId };
export const entry: Layout<Entry> = { write: writeEntry, read: readEntry };
export const configuration: Layout<Configuration> = { write: writeConfiguration, read: readConfiguration };
/** Not a `struct`, which is slower: every message and every commit record has one. */
export const entryId: Layout<EntryId> = {
  write(to, { index, term }) {
    to.array(2);
    to.integer(index);
    to.integer(term);
  },
  read(from) {
    from.expectArray(2);
    return { index: readPosition(from), term: readPosition(from) };
  },
};
export const snapshotMeta: Layout<SnapshotMeta> = struct({ last: entryId, configuration });

/** Reads a term or an index. Throws a {@link CborError} if it exceeds 2^52, so that arithmetic on it stays exact. */
export function readPosition(reader: CborReader): number {
  const position = reader.unsigned();
  if (position > maxTerm) throw new CborError(`Cannot accept ${position} as a term or index: 2^52 is the limit`);
  return position;
}

/** Reads a member id. Throws {@link CborError}. */
export function readNodeId(reader: CborReader): NodeId {
  const id = reader.repeatedText();
  if (!isNodeId(id)) throw new CborError(`Cannot accept a member id of ${id.length} characters: 1 to 64 are allowed`);
  return id;
}
