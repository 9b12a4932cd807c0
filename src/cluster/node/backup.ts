// Restores backups, and reads the current contents of slots from a quorum. Backups read a snapshot
// instead (keyspace/snapshot/), unless they are made with --no-snapshot.

import { ByteReader } from '../../base/bytes.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import { decodeCursor } from '../../dynamo/protocol/messages/collection-chunks.ts';
import type { SendRequest } from '../../dynamo/protocol/peers.ts';
import type { ReplicationContext } from '../../dynamo/replication/replica/context.ts';
import { slotOf } from '../../dynamo/ring/slot.ts';
import { RestoreBatches } from '../keyspace/restore/restore-batches.ts';
import type { RestoreCounts } from '../keyspace/restore/restore-counts.ts';
import {
  createClusterWrites,
  createDryRunWrites,
  type Writers,
} from '../keyspace/restore/restore-writes.ts';
import { type RestoreRequest, Restorer } from '../keyspace/restore/restorer.ts';
import { withAssembledStrings } from '../keyspace/slot-reads/assembled-strings.ts';
import { type ChunkPortion, withToken } from '../keyspace/slot-reads/collection-parts.ts';
import { createLiveSource } from '../keyspace/slot-reads/copy-source.ts';
import {
  type CopiesPortion,
  type CopiesRequest,
  QuorumCopies,
} from '../keyspace/slot-reads/quorum-copies.ts';
import { encodeParts, toChunkPart } from '../keyspace/slot-reads/slot-part.ts';
import { findUnseenDataCenters } from '../keyspace/slot-reads/slot-survey.ts';
import { listLiveMembers } from '../keyspace/snapshot/take-snapshot.ts';

export interface BackupSurvey {
  /** A hybrid timestamp for a restore that starts now. */
  readonly time: number;
  /** The slot digests; see QuorumCopies.digests(). */
  readonly digests: Buffer;
  /** For a partial read, see TakenSnapshot.unseenDataCenters. */
  readonly unseenDataCenters: readonly string[];
}

export interface ReadExtent {
  /** Whether the read may do without data centers that are away. A restore must not. */
  readonly isPartial?: boolean | undefined;
}

export class Backup {
  readonly #context: ReplicationContext;
  readonly #copies: QuorumCopies;
  readonly #partialCopies: QuorumCopies;
  readonly #restorer: Restorer;
  readonly #dryRunRestorer: Restorer;
  readonly #writers: Writers;

  constructor(context: ReplicationContext, sendRequest: SendRequest, writers: Writers) {
    this.#writers = writers;
    this.#context = context;
    this.#copies = new QuorumCopies(
      createLiveSource(context.view, sendRequest),
      context.digestSeed,
    );
    const batches = new RestoreBatches(context, sendRequest);
    const { view } = context;
    const partial = createLiveSource(view, sendRequest, () => listLiveMembers(view));
    this.#partialCopies = new QuorumCopies(partial, context.digestSeed);
    const writes = createClusterWrites(batches, writers);
    this.#restorer = new Restorer(view, this.#copies, writes);
    this.#dryRunRestorer = new Restorer(view, this.#copies, createDryRunWrites(view, this.#copies));
  }

  /**
   * Returns the digests that show which slots differ from a backup. The requests propagate `time`
   * to all nodes, so anything written after the response has a later timestamp.
   */
  async survey(keyspace: KeyspaceNumber, { isPartial }: ReadExtent = {}): Promise<BackupSurvey> {
    const { replica, view } = this.#context;
    const time = replica.hybridClock.next();
    const unseen = isPartial ? findUnseenDataCenters(view, keyspace, listLiveMembers(view)) : [];
    const digests = await (isPartial ? this.#partialCopies : this.#copies).digests(keyspace);
    return { time, digests, unseenDataCenters: unseen };
  }

  /** Reads one portion of a backup. Rejects with the errors of QuorumCopies.readPortion(). */
  async copies(request: CopiesRequest, { isPartial }: ReadExtent = {}): Promise<CopiesPortion> {
    return await this.#pace(() =>
      (isPartial ? this.#partialCopies : this.#copies).readPortion({
        ...request,
        convert: (copies) => withAssembledStrings(this.#context, request.keyspace, copies),
      }),
    );
  }

  /**
   * Reads one chunk of a collection; see withCollections(). Rejects with BAD_BYTES or NO_ANSWER.
   */
  async chunk(keyspace: KeyspaceNumber, encodedCursor: Buffer): Promise<ChunkPortion> {
    // A malformed cursor is refused without waiting for the budget.
    decodeCursor(encodedCursor);
    return await this.#pace(() => this.readChunk(keyspace, encodedCursor));
  }

  /** Like chunk(), but outside the budget of background work. */
  async readChunk(keyspace: KeyspaceNumber, encodedCursor: Buffer): Promise<ChunkPortion> {
    const cursor = withToken(decodeCursor(encodedCursor), this.#context.random);
    const slot = slotOf(cursor.key);
    const command = { kind: 'pages', slot, task: { kind: 'copy', cursor } } as const;
    const result = await this.#writers.runOnPages(keyspace, command);
    if (result.length === 0) return { parts: result, next: undefined };
    const r = new ByteReader(result);
    const next = r.bytes();
    return {
      parts: encodeParts([toChunkPart(slot, r.rest())]),
      next: next.length === 0 ? undefined : next,
    };
  }

  /** Restores one portion of a backup. Rejects with the errors of Restorer.restore(). */
  async restore(request: RestoreRequest): Promise<RestoreCounts> {
    return await this.#pace(() => this.#restorer.restore(request));
  }

  /** Returns the counts that restore() would return, and changes nothing. */
  async previewRestore(request: RestoreRequest): Promise<RestoreCounts> {
    return await this.#pace(() => this.#dryRunRestorer.restore(request));
  }

  #pace<Result>(step: () => Promise<Result>): Promise<Result> {
    return this.#context.budget.run('backup', step);
  }
}
