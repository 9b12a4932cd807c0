// The node's side of cluster backups: it reads slots from a quorum, and restores the contents of a
// backup. Clients have priority: this work pauses while the node rejects requests, and idles for as
// long as it has worked.

import { ByteReader, ByteWriter } from '../base/bytes.ts';
import type { KeyspaceNumber } from '../base/ids.ts';
import { sleep } from '../host/host.ts';
import { decodeCursor, TOKEN_COUNT } from '../protocol/collection-chunks.ts';
import type { ReplicationContext } from '../replication/replica/context.ts';
import type { ChunkPage } from '../replication/scan/collection-parts.ts';
import {
  type CopiesPage,
  type CopiesRequest,
  QuorumCopies,
} from '../replication/scan/quorum-copies.ts';
import {
  type RestoreCounts,
  type RestoreRequest,
  Restorer,
  type Writers,
} from '../replication/scan/restorer.ts';
import { writePart } from '../replication/scan/slot-part.ts';
import type { SendRequest } from '../replication/tombstone-gc/purge-round.ts';
import { slotOf } from '../ring/slot.ts';

/** Length of a pause while this node is rejecting client requests. */
const PAUSE_MS = 200;

export interface BackupSurvey {
  /** A hybrid timestamp for a restore that starts now. */
  readonly time: number;
  /** The slot digests; see QuorumCopies.digests(). */
  readonly digests: Buffer;
}

export class Backup {
  readonly #context: ReplicationContext;
  readonly #copies: QuorumCopies;
  readonly #restorer: Restorer;
  readonly #writers: Writers;

  constructor(context: ReplicationContext, sendRequest: SendRequest, writers: Writers) {
    this.#writers = writers;
    this.#context = context;
    this.#copies = new QuorumCopies(context, sendRequest);
    this.#restorer = new Restorer(context.view, this.#copies, writers);
  }

  /**
   * Returns the digests that show which slots differ from a backup. The requests propagate `time`
   * to all nodes, so anything written after the response has a later timestamp.
   */
  async survey(keyspace: KeyspaceNumber): Promise<BackupSurvey> {
    const time = this.#context.replica.nextTime();
    return { time, digests: await this.#copies.digests(keyspace) };
  }

  /** Reads one page of a backup. Rejects with the errors of QuorumCopies.page(). */
  async copies(request: CopiesRequest): Promise<CopiesPage> {
    await this.#waitUntilNotBusy();
    return await this.#copies.page(request);
  }

  /**
   * Reads one chunk of a collection; see withCollections(). Rejects with BAD_BYTES or NO_ANSWER.
   */
  async chunk(keyspace: KeyspaceNumber, encodedCursor: Buffer): Promise<ChunkPage> {
    const { random } = this.#context;
    const { key, token: known, unread } = decodeCursor(encodedCursor);
    const drawn = ((random.u32() * 2 ** 18 + (random.u32() >>> 14)) % (TOKEN_COUNT - 1)) + 1;
    const cursor = { key, token: unread.length === 0 ? drawn : known, unread };
    const slot = slotOf(key);
    await this.#waitUntilNotBusy();
    const command = { kind: 'pages', slot, task: { kind: 'copy', cursor } } as const;
    const result = await this.#writers.runOnPages(keyspace, command);
    if (result.length === 0) return { parts: result, next: undefined };
    const r = new ByteReader(result);
    const [next, items] = [r.bytes(), r.rest()];
    const w = new ByteWriter(items.length + 32);
    const nothing = { after: undefined, isLast: false, keys: 0, digest: { high: 0, low: 0 } };
    writePart(w, { ...nothing, slot, items, isChunk: true });
    return { parts: w.view(), next: next.length === 0 ? undefined : next };
  }

  /** Restores one page of a backup. Rejects with the errors of Restorer.restore(). */
  async restore(request: RestoreRequest): Promise<RestoreCounts> {
    await this.#waitUntilNotBusy();
    return await this.#restorer.restore(request);
  }

  async #waitUntilNotBusy(): Promise<void> {
    const { admission, clock } = this.#context;
    while (admission.isBusy) await sleep(clock, PAUSE_MS);
  }
}
