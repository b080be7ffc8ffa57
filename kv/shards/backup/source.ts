/**
 * The server with which a restore offers the shards of a backup to the groups; see `restore.ts`.
 *
 * @module
 */
import { shardFromSnapshot } from "./merged_snapshot.ts";
import { backupGroup, clusterNameOf, noGroup, type ShardConfiguration } from "../config.ts";
import { copyKey, type FrozenCopy } from "../machine/state.ts";
import { CopyReaders, copyThresholds } from "../machine/copy_readers.ts";
import {
  chunkReply,
  type GroupRequest,
  groupStatusReply,
  notGivenReply,
  readGroupRequest,
  stepDoneReply,
} from "../protocol.ts";
import { restoredSequence } from "../store_identity.ts";
import type { ShardsBackup } from "./file.ts";
import type { CborValue } from "../../../raft/common/encoding/cbor.ts";
import type { BackupInfo } from "../../../raft/rsm/admin/backup.ts";
import { type NodeOptions, realPlatform, type ServedPort, servePort } from "../../../raft/server/open.ts";
import { defineThresholds } from "../../../raft/common/hooks/thresholds.ts";
import { refusalReply } from "../../../raft/wire/reply.ts";
import type { BodyWriter } from "../../../raft/wire/rpc.ts";
import type { Caller } from "../../../raft/wire/rpc_server.ts";

/** Returns an id that distinguishes this backup from others. */
export function idOf({ clusterId, clusterTimeMs, bytes }: BackupInfo): string {
  return `${clusterId}-${clusterTimeMs}-${bytes}`;
}

const thresholds = defineThresholds("shardsRestore", {
  /** Maximum number of shards in memory. */
  maxCopies: { normal: 32, tiny: 1 },
});

/** Poses as a group that is leaving, so that the real groups can fetch their shards from a backup. */
export class BackupSource {
  /** The number of the newest configuration. */
  number: number;
  readonly #backup: ShardsBackup;
  readonly #store: string;
  readonly #readers = new CopyReaders(copyThresholds.chunkBytes);
  /** Cached shards by `copyKey`, least recently used first. */
  readonly #copies = new Map<string, Promise<FrozenCopy>>();

  constructor(backup: ShardsBackup, { number, store }: ShardConfiguration) {
    this.number = number;
    this.#backup = backup;
    this.#store = store;
  }

  /** Starts listening for the groups' requests. */
  serve(
    options: Pick<NodeOptions, "listen" | "advertise" | "tls" | "nodeKey" | "insecure" | "platform">,
  ): Promise<ServedPort> {
    const { listen, advertise, tls, nodeKey, insecure, platform = realPlatform } = options;
    const identity = { id: "backup", clusterName: clusterNameOf(backupGroup), clusterId: idOf(this.#backup.info) };
    return servePort<GroupRequest>(
      { ...identity, listen, advertise, tls, nodeKey, insecure, platform },
      {
        readRequest: readGroupRequest,
        onRequest: (request, respond, { caller }) =>
          void this.#answer(request, caller).then(respond, (error) => {
            respond(refusalReply({ kind: "unavailable", message: `cannot read the backup: ${error.message}` }));
          }),
      },
    );
  }

  async #answer(request: GroupRequest, caller: Caller): Promise<CborValue | BodyWriter> {
    switch (request.kind) {
      case "groupStatus":
        return this.#status();
      case "drop":
        return stepDoneReply;
      case "fetch":
        // As with a real group, only nodes may fetch the data.
        if (this.#backup.configuration.tokens.length === 0 || (caller.isNode && caller.isProven)) {
          return await this.#fetch(request);
        }
        return refusalReply({ kind: "forbidden", message: "only the nodes of a group may fetch shards" });
      case "shard":
        return refusalReply({ kind: "elsewhere", number: this.number });
      default:
        return refusalReply({
          kind: "unavailable",
          message: "this address only serves the shards of a backup that is being restored",
        });
    }
  }

  async #fetch({ shard, source, offset }: Extract<GroupRequest, { readonly kind: "fetch" }>): Promise<CborValue> {
    const begin = this.#backup.offsets.get(shard);
    if (begin === undefined) return notGivenReply("gone");
    const key = copyKey({ shard, frozenAt: source.frozenAt });
    const copy = this.#copies.get(key) ?? this.#read(shard, source.frozenAt, begin);
    this.#copies.delete(key);
    this.#copies.set(key, copy);
    copy.catch(() => this.#copies.delete(key));
    const [oldest = key] = this.#copies.keys();
    if (this.#copies.size > thresholds.maxCopies) this.#copies.delete(oldest);
    const chunk = this.#readers.read(await copy, offset);
    if (chunk === null) throw new Error(`shard ${shard} has no data at offset ${offset}`);
    if (chunk.isLast) this.#copies.delete(key);
    return chunkReply(chunk);
  }

  async #read(shard: number, frozenAt: number, begin: number): Promise<FrozenCopy> {
    const hosted = await shardFromSnapshot(this.#backup.chunks(begin));
    // Fencing tokens, lease ids and watch positions are sequence numbers. Clients may still hold numbers that were
    // issued after the backup was taken. Such numbers come from the original store, or from an earlier restore of this
    // backup. Advance the shard's sequence number, so that they are not issued again.
    hosted.resumeAt(restoredSequence(this.#store, hosted.sequence, this.#backup.info.clusterTimeMs));
    // The backup does not record which cluster version its shards need.
    hosted.store.placement.isMarked = true;
    return { shard, frozenAt, to: noGroup, hosted };
  }

  #status(): CborValue {
    const { info, offsets } = this.#backup;
    return groupStatusReply({
      group: backupGroup,
      id: "backup",
      clusterId: idOf(info),
      store: this.#store,
      role: "leader",
      isServing: true,
      problem: "",
      number: this.number,
      obligations: 0,
      logBytes: 0,
      snapshotBytes: info.bytes,
      shards: [...offsets.keys()].map((shard) => (
        { shard, state: "lost", keys: 0, bytes: 0, peer: noGroup, frozenAt: 0 }
      )),
    });
  }
}
