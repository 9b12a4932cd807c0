// A write set as one run of a transaction sees it (protocol/execution.ts). It admits each slot that
// the transaction uses beyond its first.

import { KvorumError } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { liveSiblings } from '../../../causality/siblings.ts';
import { commandLimits } from '../../../datatypes/command-memory.ts';
import type { CollectionId } from '../../../datatypes/envelope.ts';
import type { HeadCache } from '../../../datatypes/head-cache.ts';
import type {
  Execution,
  FieldExpiryListener,
  Rewind,
  StoredPages,
} from '../../../protocol/execution.ts';
import type { Keyspace } from '../../../protocol/keyspace.ts';
import type { Result } from '../../../protocol/log-commands.ts';
import type { Payload } from '../../../protocol/payload.ts';
import type { WriteRequest } from '../../../protocol/request.ts';
import { slotOf } from '../../../ring/slot.ts';
import { expireFields } from '../../pages/expire-fields.ts';
import { WriteSetPages } from '../../pages/write-set-pages.ts';
import type { ReplicationContext } from '../../replica/context.ts';
import { type BatchReads, nameOfKey } from './batch-reads.ts';
import type { WriteSet } from './write-set.ts';

type Partitioning = ReplicationContext['partitioning'];

/** What the transactions of one batch share. */
export interface TransactionSetting {
  readonly partitioning: Partitioning;
  readonly reads: BatchReads;
  /** Whether this is a large transaction that has run too often to be repeated for a load. */
  isOftenRepeated(): boolean;
  /** Whether the group executes the commands of the slot. */
  mayUse(slot: Slot): boolean;
  /** Records that the write set uses a slot. */
  enter(slot: Slot): void;
  /** See Apart.awaitBatch(). Resolves at once in an ordinary batch. */
  awaitBatch(): Promise<void>;
}

interface SlotKey {
  readonly slot: Slot;
  readonly key: Buffer;
}

export class TransactionExecution implements Execution {
  readonly keyspace: Keyspace;
  readonly nowMs: number;
  readonly laterCommandCount: number;
  hasRefusedSlot = false;
  onKey: Execution['onKey'];
  readonly #setting: TransactionSetting;
  readonly #writeSet: WriteSet;
  readonly #home: Slot;
  #isDeclined = false;
  #admission: ReturnType<Partitioning['admit']> | 'unasked' = 'unasked';

  constructor(
    setting: TransactionSetting,
    writeSet: WriteSet,
    { home, laterCommandCount }: { home: Slot; laterCommandCount: number },
  ) {
    this.laterCommandCount = laterCommandCount;
    this.keyspace = writeSet.keyspace;
    this.nowMs = writeSet.nowMs;
    this.#setting = setting;
    this.#writeSet = writeSet;
    this.#home = home;
  }

  get isIncomplete(): boolean {
    return this.#writeSet.isIncomplete;
  }

  get heads(): HeadCache {
    return this.#setting.reads.heads;
  }

  set onFieldExpiry(listener: FieldExpiryListener | undefined) {
    this.#writeSet.onFieldExpiry = listener;
  }

  get(key: Buffer) {
    const slot = this.#enter(key);
    expireFields(this.#writeSet, { slot, key }, 'transaction');
    return this.#writeSet.get(slot, key);
  }

  hadKey(key: Buffer): boolean {
    const object = this.#writeSet.objectBefore(this.#enter(key), key);
    return liveSiblings(object, this.nowMs).length > 0;
  }

  write(request: WriteRequest, isAlone = false) {
    return this.#writeSet.write(
      this.#enter(request.key),
      request,
      isAlone ? 'command' : 'transaction',
    );
  }

  pagesOf(key: Buffer, id: CollectionId): StoredPages {
    return new WriteSetPages(this.#writeSet, { slot: this.#enter(key), key }, id);
  }

  refusalOf(slot: Slot): KvorumError | undefined {
    if (slot === this.#home) return undefined;
    if (this.#admission === 'unasked') {
      this.#admission = this.#setting.partitioning.admit(this.keyspace.number);
    }
    const refusal = this.#admission instanceof KvorumError ? this.#admission : undefined;
    if (refusal === undefined && this.#setting.mayUse(slot)) return undefined;
    this.hasRefusedSlot = true;
    return refusal ?? slotsMoving(this.keyspace);
  }

  load(keys: Iterable<Buffer>): Promise<void> | undefined {
    const wanted: SlotKey[] = [];
    for (const key of keys) {
      const slot = slotOf(key);
      if (this.refusalOf(slot) !== undefined) continue;
      this.#writeSet.claim(nameOfKey(key));
      wanted.push({ slot, key });
    }
    return this.#load(wanted);
  }

  runApart(): void {
    this.#writeSet.runApart();
  }

  awaitRunningCommands(): Promise<void> {
    this.runApart();
    return this.#setting.awaitBatch();
  }

  checkpoint(): () => void {
    return this.#writeSet.checkpoint();
  }

  savepoint(isSlow: boolean): Rewind | undefined {
    const writeSet = this.#writeSet;
    if (!(isSlow || this.#setting.isOftenRepeated())) return undefined;
    writeSet.setSavepoint();
    if (writeSet.isIncomplete || writeSet.failure !== undefined) return undefined;
    const { hasRefusedSlot } = this;
    return () => {
      if (!writeSet.rewind()) return undefined;
      this.hasRefusedSlot = hasRefusedSlot;
      return this.#setting.reads.load(commandLimits().heldBytesMax);
    };
  }

  decline(): void {
    this.#isDeclined = true;
  }

  /** Ends the run with the bytes that the runner has returned. Throws the write set's failure. */
  finish(result: Payload): MaybePromise<Result> {
    const writeSet = this.#writeSet;
    const isDeclined = this.#isDeclined;
    if (writeSet.failure !== undefined) throw writeSet.failure;
    if (isDeclined) writeSet.undoTo(0);
    const receipt = writeSet.hasWritten ? writeSet.writeReceipt : undefined;
    const executed = { kind: 'executed', result, receipt, isDeclined } as const;
    // The first request across slots waits until the cluster has recorded its consequence.
    return this.#admission instanceof Promise ? this.#admission.then(() => executed) : executed;
  }

  #enter(key: Buffer): Slot {
    const slot = slotOf(key);
    const refusal = this.refusalOf(slot);
    if (refusal !== undefined) throw refusal;
    this.#setting.enter(slot);
    this.onKey?.(key);
    return slot;
  }

  /** Loads keys, and then what the keyspace's merge function makes of them. */
  #load(keys: readonly SlotKey[]): Promise<void> | undefined {
    const { reads } = this.#setting;
    const { heldBytesMax } = commandLimits();
    const missing = keys.filter(({ slot, key }) => {
      return reads.bytes <= heldBytesMax && !this.#writeSet.prefetch(slot, key);
    });
    if (missing.length === 0) return undefined;
    return reads.load(heldBytesMax).then(() => this.#load(missing));
  }
}

function slotsMoving({ name }: Keyspace): KvorumError {
  const why = `the slots of keyspace "${name}" are moving to other nodes`;
  return new KvorumError('KEYSPACE_GATHERING', why, 'Nothing was done. Retry the request.');
}
