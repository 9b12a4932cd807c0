// The requests of transactions across groups that one run of a batch has taken. The run only reads
// the keys that they want to lock, so these keys share the batch's check. A run may be repeated, so
// the requests are answered when the batch is logged (participation.ts).

import { TRANSACTION_BYTES_MAX } from '../../../dynamo/protocol/execution.ts';
import { ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import {
  type CommitRequest,
  type LockRequest,
  listIds,
} from '../../../dynamo/protocol/messages/commit-messages.ts';
import type { CommitCommand } from '../../../dynamo/protocol/messages/log-commands.ts';
import { pageAt } from '../../../dynamo/protocol/page-keys.ts';
import { findOpenRecords } from '../../commit/open-records.ts';
import type { Proposal } from '../proposals/proposal.ts';
import type { BatchKeys } from '../write-set/batch-keys.ts';
import type { BatchRecord } from '../write-set/batch-record.ts';
import type { RunningBatch } from './transaction-execution.ts';

/** The answer to `lock` takes no further object once it has this size. */
const ANSWER_BYTES = 2 * 1024 * 1024;

export interface TakenLock {
  readonly proposal: Proposal;
  readonly request: LockRequest;
  /** The first keys of the request. A key whose slot the group does not execute has no record. */
  readonly records: readonly (BatchRecord | undefined)[];
}

export class CommitRequests {
  readonly locks: TakenLock[] = [];
  readonly others: Proposal[] = [];
  /** At least the size that the answers add to the entry. */
  entryBytes = 0;
  /** Whether an answer rests on the leader's memory alone, so that the term must be confirmed. */
  needsConfirmation = false;
  readonly #batch: RunningBatch;
  readonly #keys: BatchKeys;

  constructor(batch: RunningBatch, keys: BatchKeys) {
    this.#batch = batch;
    this.#keys = keys;
  }

  /** Sets the obstacle of the write set if a read is slow. Throws VALUE_TOO_LARGE. */
  take(proposal: Proposal, { newPages, request }: CommitCommand, readBytesMax: number): void {
    if (request.kind === 'lock') {
      this.entryBytes += newPages.length;
      const records = this.#read(request, readBytesMax);
      if (records === undefined) this.#keys.writeSet.obstacle = 'slow';
      else this.locks.push({ proposal, request, records });
      return;
    }
    this.others.push(proposal);
    this.entryBytes += this.#batch.leader.participation.entryBytesOf(request);
    const isValidating = request.kind === 'validate' && !request.skipsTermCheck;
    this.needsConfirmation ||= isValidating || request.kind === 'inquire';
    if (this.#keys.pages.freezes.isEmpty) return;
    for (const writes of this.#writesOf(request)) this.#readFrozenPages(writes, readBytesMax);
  }

  /** Returns the writes that take effect with the request. */
  #writesOf(request: CommitRequest): Buffer[] {
    if (request.kind !== 'commit') return request.kind === 'decide' ? [request.writes] : [];
    const ids = listIds(request);
    return findOpenRecords(this.#batch.leader.group.log.entries).flatMap(({ record }) => {
      return record.kind === 'intent' && ids.includes(record.id) ? [record.writes] : [];
    });
  }

  /** Reads the versions that a freeze must keep. A freeze ends if it would hold up the commit. */
  #readFrozenPages(writes: Buffer, readBytesMax: number): void {
    const { pages, writeSet } = this.#keys;
    for (const reader = new ItemReader(writeSet.keyspace.number, writes); reader.next();) {
      const key = reader.key.view();
      const page = pageAt({ slot: reader.key.slot, key });
      const freezeCount = page === undefined ? 0 : pages.freezes.of(page.slot, page.id).length;
      if (page === undefined || freezeCount === 0) continue;
      const record = pages.recordAt(page);
      const isSlow = this.#batch.leader.slowReads.isPending(record.name);
      const mayRead = !isSlow && writeSet.reads.bytes < readBytesMax;
      if (record.state === 'unread' && mayRead) writeSet.reads.read(record, key);
      if (record.state === 'loading') writeSet.isIncomplete = true;
      this.entryBytes += freezeCount * record.itemBytes(record.readBytes);
      if (this.entryBytes > TRANSACTION_BYTES_MAX) pages.freezes.end(page.slot, page.id);
    }
  }

  #read({ keys }: LockRequest, readBytesMax: number): TakenLock['records'] | undefined {
    const { admission, leader } = this.#batch;
    const { writeSet } = this.#keys;
    const { copies } = leader.log;
    const records: (BatchRecord | undefined)[] = [];
    let bytes = 0;
    for (const at of keys) {
      if (bytes >= ANSWER_BYTES) break;
      if (!admission.mayServe(at.slot) || (!copies.isEmpty && copies.refusalOf(at.slot))) {
        records.push(undefined);
        continue;
      }
      const record = this.#keys.recordAt(at);
      if (leader.slowReads.isPending(record.name)) return undefined;
      if (record.state === 'unread') {
        if (records.length > 0 && writeSet.reads.bytes >= readBytesMax) break;
        writeSet.checkReadBytes();
        writeSet.reads.read(record, at.key);
      }
      if (record.state !== 'read') writeSet.isIncomplete = true;
      if (!record.isPage) writeSet.usedKeys?.add(record);
      bytes += record.readBytes;
      records.push(record);
    }
    return records;
  }
}
