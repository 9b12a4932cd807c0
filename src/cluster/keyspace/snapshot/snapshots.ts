// Snapshots of the whole cluster, which backups and exports read. A snapshot consists of a local
// snapshot on each live member, and any of these members can serve its next portion.
// docs/internals/data-transfer.md#snapshots explains the design.
//
//   taking    take-snapshot.ts ──► snapshot-member.ts on each member ──► local-snapshot.ts
//   backups   backup-portions.ts ──► snapshot-source.ts ──► local-snapshot.ts
//   exports   quorum-copies.ts, snapshot-chunks.ts ──► snapshot-source.ts ──► local-snapshot.ts

import { ByteWriter } from '../../../base/bytes.ts';
import type { Merger } from '../../../dynamo/merge/merger.ts';
import { findKeyspace, type Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import {
  decodeCursor,
  encodeCursor,
  writeChunk,
} from '../../../dynamo/protocol/messages/collection-chunks.ts';
import type {
  LeaseRequest,
  SnapshotId,
} from '../../../dynamo/protocol/messages/snapshot-messages.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { type ChunkPortion, withToken } from '../slot-reads/collection-parts.ts';
import {
  type Copies,
  type CopiesPortion,
  type CopiesRequest,
  QuorumCopies,
} from '../slot-reads/quorum-copies.ts';
import { encodeParts, toChunkPart } from '../slot-reads/slot-part.ts';
import type { BackupPortion, BackupPortionRequest, KeyspaceOutline } from './backup-messages.ts';
import { outlineKeyspace, readBackupPortion } from './backup-portions.ts';
import { type LocalSnapshot, lostSnapshotError } from './local-snapshot.ts';
import { withMergedValues } from './merged-parts.ts';
import { readSnapshotChunk } from './snapshot-chunks.ts';
import type { SnapshotMember } from './snapshot-member.ts';
import { SnapshotSource } from './snapshot-source.ts';
import { assembleStrings } from './snapshot-strings.ts';
import {
  listLiveMembers,
  type TakeDependencies,
  type TakenSnapshot,
  takeSnapshot,
} from './take-snapshot.ts';

/** A read gets this multiple of the request timeout, because a portion may have large values. */
const READ_TIMEOUT_FACTOR = 3;

export interface SnapshotDependencies extends Omit<TakeDependencies, 'selectKeyspaces'> {
  readonly member: SnapshotMember;
  readonly merger: Merger;
  /** Returns the keyspaces that clients can use. */
  readonly listKeyspaces: () => readonly Keyspace[];
}

/** A keyspace in a snapshot, by the name or database number that it had at that time. */
export interface SnapshotKeyspace {
  readonly id: SnapshotId;
  readonly name: string;
}

export interface SnapshotPortionRequest extends Omit<CopiesRequest, 'keyspace'> {
  /** Whether strings are whole and the keyspace's merge function is applied, as in a read. */
  readonly isMerged?: boolean | undefined;
}

/** The reads reject with SNAPSHOT_LOST, NO_SUCH_KEYSPACE, NO_ANSWER, or the error of a member. */
export class Snapshots {
  readonly #dependencies: SnapshotDependencies;
  readonly #sources = new WeakMap<LocalSnapshot, SnapshotSource>();

  constructor(dependencies: SnapshotDependencies) {
    this.#dependencies = dependencies;
  }

  /** Takes a snapshot of one keyspace, or of all. Rejects like takeSnapshot(). */
  take(only?: string): Promise<TakenSnapshot> {
    const selectKeyspaces = () => {
      const all = this.#dependencies.listKeyspaces();
      return only === undefined ? all : [findKeyspace(all, only)];
    };
    return takeSnapshot({ ...this.#dependencies, selectKeyspaces });
  }

  /** Renews the lease on all members. Rejects with SNAPSHOT_LOST if no member confirms that. */
  async renew(id: SnapshotId): Promise<void> {
    const responses = await this.#broadcast({ kind: 'snapshot-lease', id, action: 'renew' });
    if (!responses.some(({ kind }) => kind === 'snapshot-confirmed')) throw lostSnapshotError();
  }

  async release(id: SnapshotId): Promise<void> {
    await this.#broadcast({ kind: 'snapshot-lease', id, action: 'release' });
  }

  /** See QuorumCopies.digests(). */
  async digests(target: SnapshotKeyspace): Promise<Buffer> {
    const { copies, keyspace } = this.#open(target);
    return await copies.digests(keyspace.number);
  }

  /** See QuorumCopies.readPortion(). */
  async copies(target: SnapshotKeyspace, request: SnapshotPortionRequest): Promise<CopiesPortion> {
    const { copies, keyspace, source } = this.#open(target);
    const assemble = (stored: Copies) => assembleStrings(source, keyspace.number, stored);
    const convert = request.isMerged ? assemble : undefined;
    const portion = await this.#read(source, () => {
      return copies.readPortion({ ...request, keyspace: keyspace.number, convert });
    });
    if (!request.isMerged || keyspace.merge === undefined) return portion;
    const { merger } = this.#dependencies;
    const parts = await withMergedValues(portion.parts, {
      keyspace,
      merger,
      nowMs: source.wallMs(),
    });
    return { ...portion, parts };
  }

  async outline(target: SnapshotKeyspace): Promise<KeyspaceOutline> {
    const { copies, keyspace, source } = this.#open(target);
    return await outlineKeyspace({ copies, source, keyspace: keyspace.number });
  }

  async backupPortion(
    target: SnapshotKeyspace,
    request: BackupPortionRequest,
  ): Promise<BackupPortion> {
    const { copies, keyspace, source } = this.#open(target);
    return await this.#read(source, () => {
      return readBackupPortion({ copies, source, keyspace: keyspace.number }, request);
    });
  }

  /** Reads one chunk of a collection; see withCollections(). Also rejects with BAD_BYTES. */
  async chunk(target: SnapshotKeyspace, encodedCursor: Buffer): Promise<ChunkPortion> {
    const cursor = withToken(decodeCursor(encodedCursor), this.#dependencies.context.random);
    const { keyspace, source } = this.#open(target);
    const { chunk, next } = await this.#read(source, () => {
      return readSnapshotChunk(source, keyspace.number, cursor);
    });
    const w = new ByteWriter();
    writeChunk(w, chunk);
    return {
      parts: encodeParts([toChunkPart(slotOf(chunk.key), w.view())]),
      next: next && encodeCursor(next),
    };
  }

  /** Reads a portion at the pace of background work, and from other members if one fails. */
  #read<Portion>(source: SnapshotSource, read: () => Promise<Portion>): Promise<Portion> {
    return this.#dependencies.context.budget.run('backup', () => source.withFailover(read));
  }

  #open({ id, name }: SnapshotKeyspace) {
    const { context, member, requestWithin } = this.#dependencies;
    const local = member.use(id);
    let source = this.#sources.get(local);
    if (source === undefined) {
      const sendRequest = requestWithin(READ_TIMEOUT_FACTOR * context.requestMs);
      source = new SnapshotSource(context.view, sendRequest, local.description);
      this.#sources.set(local, source);
    }
    const { keyspaces, placement } = local.description;
    const included = keyspaces.map((number) => placement.keyspace(number));
    const copies = new QuorumCopies(source, context.digestSeed);
    return { copies, source, keyspace: findKeyspace(included, name) };
  }

  #broadcast(request: LeaseRequest) {
    const { requestMs, view } = this.#dependencies.context;
    const send = this.#dependencies.requestWithin(requestMs);
    const members = listLiveMembers(view);
    return Promise.all(members.map((member) => send(member, request)));
  }
}
