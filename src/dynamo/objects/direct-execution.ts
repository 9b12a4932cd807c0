// Runs a transaction on one key of an active-active keyspace without the log. Its runner is the
// same as on a leader (protocol/execution.ts), and so are its replies and its journal. Only the
// surroundings differ: the key is a local copy, and there are neither other keys nor pages.
//
// Nothing is stored here. The caller holds the key's lock, so a run never pauses.
//
// Each write of a collection rebuilds its table of entries, which costs about thirty times as much
// as the command itself. So a long MULTI folds its consecutive changes of elements into one write.

import { KvorumError } from '../../base/errors.ts';
import type { Slot } from '../../base/ids.ts';
import type { ElementChange } from '../../base/write-effect.ts';
import { type CollectionId, NO_PAGES } from '../../parts/datatypes/envelope.ts';
import { HeadCache } from '../../parts/datatypes/head-cache.ts';
import type { Dot } from '../causality/dot.ts';
import { type Rank, rankOf } from '../causality/rank.ts';
import { liveSiblings, newestLive } from '../causality/siblings.ts';
import type { StoredObject } from '../causality/stored-object.ts';
import type { Execution, StoredPages, TransactionRunner } from '../protocol/execution.ts';
import type { Keyspace } from '../protocol/keyspace.ts';
import type { Payload } from '../protocol/payload.ts';
import type { LiveValue, Receipt, WriteReceipt, WriteRequest } from '../protocol/request.ts';
import { slotOf } from '../ring/slot.ts';

export interface DirectTarget {
  readonly keyspace: Keyspace;
  readonly key: Buffer;
  /** The local copy before the transaction. */
  readonly object: StoredObject;
  readonly nowMs: number;
  readonly receipts: { readonly read: Receipt; readonly write: WriteReceipt };
  /**
   * Decides a write on `known`, and builds the next object. It must copy what it keeps of a
   * string. For `onlyAdds`, see Execution.
   */
  apply(known: StoredObject, request: WriteRequest, onlyAdds: boolean): DirectStep;
}

export type DirectStep =
  | {
      readonly kind: 'applied';
      readonly dot: Dot;
      readonly object: StoredObject;
      readonly previous: LiveValue | undefined;
    }
  | { readonly kind: 'condition-failed'; readonly previous: LiveValue | undefined }
  | { readonly kind: 'needs-log' };

export type DirectResult =
  | {
      readonly kind: 'executed';
      readonly result: Payload;
      /** The copy after the transaction; undefined if that has written nothing. */
      readonly object: StoredObject | undefined;
    }
  | { readonly kind: 'needs-log' };

/** Ends a run that the log must repeat, so no client sees this error. */
const NEEDS_LOG = new KvorumError('OVERLOADED', 'the command needs the log', 'Retry the request.');

/** A transaction makes this many writes before it folds any. */
const UNFOLDED_WRITES_MAX = 8;
/**
 * The total size of the collections that a run may produce, for all commands and for the writes
 * that are not folded. Either takes up to a second. The log, which can pause, runs the rest.
 */
const PRODUCED_BYTES_MAX = { all: 1024 * 1024 * 1024, applied: 32 * 1024 * 1024 } as const;

/** Consecutive changes of elements that have not been applied to the object yet. */
interface FoldedWrite {
  /** The collection after the last change. */
  live: LiveValue;
  readonly elements: ElementChange[];
  onlyAdds: boolean;
}

/** Throws the KvorumErrors of the runner and of `target.apply()`. Nothing is written then. */
export function runDirectly(
  runner: TransactionRunner,
  transaction: Payload,
  target: DirectTarget,
): DirectResult {
  const execution = new DirectExecution(target);
  try {
    const result = runner(transaction, execution);
    if (!(result instanceof Promise)) return execution.finish(result);
    // The run ends at its next use of the execution, and its result does not count.
    execution.decline();
    result.catch(() => undefined);
  } catch (error) {
    if (!execution.needsLog) throw error;
  }
  return { kind: 'needs-log' };
}

class DirectExecution implements Execution {
  readonly keyspace: Keyspace;
  readonly nowMs: number;
  readonly isDirect = true;
  readonly isIncomplete = false;
  readonly laterCommandCount = 0;
  readonly hasRefusedSlot = false;
  readonly heads = new HeadCache();
  needsLog = false;
  onlyAdds = false;
  readonly #target: DirectTarget;
  #object: StoredObject;
  #folded: FoldedWrite | undefined;
  #appliedCount = 0;
  #appliedBytes = 0;
  #producedBytes = 0;

  constructor(target: DirectTarget) {
    this.keyspace = target.keyspace;
    this.nowMs = target.nowMs;
    this.#target = target;
    this.#object = target.object;
  }

  finish(result: Payload): DirectResult {
    if (this.needsLog) return { kind: 'needs-log' };
    this.#applyFolded();
    return { kind: 'executed', result, object: this.#hasWritten ? this.#object : undefined };
  }

  get #hasWritten(): boolean {
    return this.#object !== this.#target.object;
  }

  get(key: Buffer) {
    this.#enter(key);
    const { context } = this.#object;
    const receipt = this.#target.receipts.read;
    const values = this.#folded ? [this.#folded.live] : liveSiblings(this.#object, this.nowMs);
    if (values.length === 0) return { kind: 'missing', context, receipt } as const;
    return { kind: 'found', context, receipt, values } as const;
  }

  peek(key: Buffer): LiveValue | undefined {
    this.#enter(key);
    return this.#folded?.live ?? newestLive(this.#object, this.nowMs);
  }

  hadKey(key: Buffer): boolean {
    this.#enter(key);
    return newestLive(this.#target.object, this.nowMs) !== undefined;
  }

  write(request: WriteRequest) {
    this.#enter(request.key);
    this.#producedBytes += bytesOfHead(request);
    if (this.#producedBytes > PRODUCED_BYTES_MAX.all) return this.leaveToLog();
    const previous = this.#appliedCount < UNFOLDED_WRITES_MAX ? undefined : this.#fold(request);
    if (previous === undefined) {
      this.#applyFolded();
      return this.#apply(request, this.onlyAdds);
    }
    const { context } = this.#object;
    const receipt = this.#target.receipts.write;
    return { kind: 'ok', dot: previous.dot, context, previous, receipt } as const;
  }

  /** Returns the previous value, or undefined unless the write changes elements of a collection. */
  #fold({ change, key }: WriteRequest): LiveValue | undefined {
    if (change.kind !== 'put' || change.changes === undefined) return undefined;
    const previous = change.expiresAt === 'keep' ? this.peek(key) : undefined;
    if (previous === undefined) return undefined;
    const { dot, expiresAt, time } = previous;
    const live = { value: change.value, expiresAt, dot, time, isCollection: true } as const;
    const folded: FoldedWrite = this.#folded ?? { live, elements: [], onlyAdds: true };
    this.#folded = folded;
    folded.live = live;
    folded.onlyAdds &&= this.onlyAdds;
    for (const element of change.changes.elements) folded.elements.push(element);
    return previous;
  }

  #applyFolded(): void {
    if (this.#folded === undefined) return;
    const { elements, live, onlyAdds } = this.#folded;
    const { value } = live;
    const changes = { isCleared: false, elements };
    const change = { kind: 'put', value, expiresAt: 'keep', isCollection: true, changes } as const;
    this.#folded = undefined;
    this.#apply({ keyspace: this.keyspace.number, key: this.#target.key, change }, onlyAdds);
  }

  #apply(request: WriteRequest, onlyAdds: boolean) {
    if (this.#appliedBytes > PRODUCED_BYTES_MAX.applied) return this.leaveToLog();
    const step = this.#target.apply(this.#object, request, onlyAdds);
    if (step.kind === 'needs-log') return this.leaveToLog();
    if (step.kind === 'condition-failed') return step;
    const { dot, object, previous } = step;
    this.#object = object;
    this.#appliedCount += 1;
    if (previous?.isCollection) this.#appliedBytes += previous.value.length;
    const receipt = this.#target.receipts.write;
    return { kind: 'ok', dot, context: object.context, previous, receipt } as const;
  }

  pagesOf(key: Buffer, id: CollectionId): StoredPages {
    this.#enter(key);
    return id === NO_PAGES ? new UnusablePages(this) : this.leaveToLog();
  }

  visitRanks(visit: (slot: Slot, key: Buffer, rank: Rank) => void): void {
    const { key } = this.#target;
    this.#applyFolded();
    visit(slotOf(key), key, rankOf(this.#object, this.#hasWritten ? 'write' : 'read'));
  }

  refusalOf(): undefined {}

  load(): undefined {}

  checkActive(): void {
    if (this.needsLog) throw NEEDS_LOG;
  }

  requireLargeTransaction(): void {}

  awaitRunningCommands(): never {
    return this.leaveToLog();
  }

  undo(): void {
    this.#folded = undefined;
    this.#object = this.#target.object;
  }

  decline(): void {
    this.needsLog = true;
  }

  leaveToLog(): never {
    this.needsLog = true;
    throw NEEDS_LOG;
  }

  #enter(key: Buffer): void {
    const own = this.#target.key;
    if (this.needsLog || (key !== own && !key.equals(own))) this.leaveToLog();
  }
}

function bytesOfHead({ change }: WriteRequest): number {
  return change.kind === 'put' && change.isCollection ? change.value.length : 0;
}

/** Only the log has pages. */
class UnusablePages implements StoredPages {
  readonly id = NO_PAGES;
  readonly #execution: DirectExecution;

  constructor(execution: DirectExecution) {
    this.#execution = execution;
  }

  read(): never {
    return this.#execution.leaveToLog();
  }

  prefetch(): never {
    return this.#execution.leaveToLog();
  }

  write(): never {
    return this.#execution.leaveToLog();
  }

  free(): never {
    return this.#execution.leaveToLog();
  }

  detach(): never {
    return this.#execution.leaveToLog();
  }

  moveTo(): never {
    return this.#execution.leaveToLog();
  }
}
