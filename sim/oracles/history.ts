// Records the operations of the clients in a simulated run and the responses they received. The
// oracles check this history.

import type { KeyspaceNumber } from '../../src/base/ids.ts';
import type { Dot } from '../../src/dynamo/causality/dot.ts';
import type { VersionVector } from '../../src/dynamo/causality/version-vector.ts';
import type { GetOutcome, WriteOutcome } from '../../src/dynamo/protocol/request.ts';

export interface WriteRecord {
  readonly keyspace: KeyspaceNumber;
  readonly key: string;
  /** The written value, which is unique within the run; undefined for a delete. */
  readonly value: string | undefined;
  /** Expiry time in milliseconds since 1970; 0 if the value never expires. */
  readonly expiresAt: number;
  /**
   * Context that the writer sent; undefined for a blind write, which replaces the current value.
   */
  readonly seen: VersionVector | undefined;
  readonly startMs: number;
  /**
   * The previous put of the same key in the same pipeline. This write must replace that put,
   * however much the put is delayed.
   */
  readonly follows?: WriteRecord | undefined;
  /**
   * The time at which the write finished. Infinity until the outcome is known, because the write
   * may still take effect.
   */
  endMs: number;
  /**
   * `unknown` means that the write was indeterminate or got no response, for example because the
   * node crashed.
   */
  outcome: 'ok' | 'not-applied' | 'unknown';
  dot: Dot | undefined;
  /** Whether a fallback counted towards W. If so, a quorum of primaries may not know the write. */
  isSloppy: boolean;
  /** Ids of the nodes that counted towards W. */
  nodes: readonly string[];
  /**
   * The nodes that had lost data and were not yet rebuilt when the write started (see
   * `History.forgetful()`).
   */
  readonly forgetful: ReadonlyMap<string, number>;
  /** Whether the node that received the client's request forwarded the write. */
  readonly isForwarded: boolean;
  /**
   * Whether a read that involved only primaries returned the write, which proves that it was
   * durable on them at that time.
   */
  isShown: boolean;
}

type Found = Extract<GetOutcome, { kind: 'found' }>;

type Intent = Pick<WriteRecord, 'keyspace' | 'key' | 'value' | 'seen' | 'startMs'>;

type Optional = 'expiresAt' | 'isForwarded' | 'follows';

/**
 * Whether `write` started after `other` finished, or follows `other` in the same pipeline. False if
 * the outcome of `other` is unknown, because such a write may take effect at any time.
 */
export function isAfter(write: WriteRecord, other: WriteRecord): boolean {
  if (other.endMs + 1 < write.startMs) return true;
  if (other.outcome === 'unknown') return false;
  let before = write.follows;
  while (before !== undefined && before !== other) before = before.follows;
  return before !== undefined;
}

/**
 * Whether `write` may have missed `other`, which was acknowledged earlier. This can happen if every
 * node in both quorums lost its data in between and was still being rebuilt. Then only nodes
 * outside the quorum of `write` could have reported `other` (docs/reference/edge-cases.md).
 */
export function mayHaveMissed(write: WriteRecord, other: WriteRecord): boolean {
  const shared = write.nodes.filter((node) => other.nodes.includes(node));
  const hasLostData = (node: string) => other.endMs < (write.forgetful.get(node) ?? 0);
  return shared.length > 0 && shared.every(hasLostData);
}

export interface FlushRecord {
  readonly keyspace: KeyspaceNumber;
  readonly startMs: number;
  /** Writes that began after this time are certainly not deleted by the flush. */
  lastMs: number;
  /**
   * Whether the flush reported success, which means that all earlier writes are deleted. After a
   * failed flush, some of them may be deleted.
   */
  isDone: boolean;
}

/**
 * A read by a client with a session: the context that the client already had for the key, and the
 * response.
 */
export interface SessionRead {
  readonly keyspace: KeyspaceNumber;
  readonly key: string;
  readonly known: VersionVector;
  readonly context: VersionVector;
  readonly values: readonly string[];
  /** The client's own writes that were acknowledged before the read. */
  readonly written: readonly WriteRecord[];
}

/** Counts how the provisional results of fast-path requests were finalized. */
export interface PlainResponseCounts {
  getsConfirmed: number;
  /**
   * Number of reads that the coordinator retried because another replica had a different version.
   */
  getsRepeated: number;
  putsConfirmed: number;
  /** Number of puts that left their batch and were retried individually. */
  putsResumed: number;
  /** Number of batched deletes. */
  deletes: number;
}

const NO_NODES: ReadonlyMap<string, number> = new Map();

export class History {
  /**
   * Returns the nodes that have lost data and are not yet rebuilt, as a map from node id to a time.
   * Each node may have lost the writes that it acknowledged before that time. The disk-loss guard
   * replaces this function.
   */
  forgetful: () => ReadonlyMap<string, number> = () => NO_NODES;
  readonly plainResponses: PlainResponseCounts = {
    getsConfirmed: 0,
    getsRepeated: 0,
    putsConfirmed: 0,
    putsResumed: 0,
    deletes: 0,
  };
  readonly writes: WriteRecord[] = [];
  readonly flushes: FlushRecord[] = [];
  readonly sessionReads: SessionRead[] = [];
  /** Violations that were detected during the run. */
  readonly violations: string[] = [];
  /** Maps a node name to the time at which the node last dropped unreadable slots. */
  readonly droppedMs = new Map<string, number>();
  /** Number of acknowledgements that were verified against the disks. */
  inspections = 0;
  /** Number of reads that returned several values. */
  siblingsSeen = 0;
  readonly #byValue = new Map<string, WriteRecord>();
  /** Maps `keyspace/key` to all writes of that key. */
  readonly #byKey = new Map<string, WriteRecord[]>();
  /** Maps `node incarnation` to the number of times that the node has used that incarnation. */
  readonly #incarnations = new Map<string, number>();
  reads = 0;
  readsFailed = 0;
  #values = 0;

  freshValue(): string {
    this.#values += 1;
    return `v${this.#values}`;
  }

  begin(write: Intent & Partial<Pick<WriteRecord, Optional>>): WriteRecord {
    const endMs = Number.POSITIVE_INFINITY;
    const nothingYet = { outcome: 'unknown', dot: undefined, isSloppy: false, nodes: [] } as const;
    const byDefault = { expiresAt: 0, isForwarded: false, isShown: false };
    const forgetful = this.forgetful();
    const record: WriteRecord = { ...byDefault, ...write, endMs, forgetful, ...nothingYet };
    this.writes.push(record);
    if (record.value !== undefined) this.#byValue.set(record.value, record);
    const name = `${record.keyspace}/${record.key}`;
    const ofKey = this.#byKey.get(name) ?? [];
    this.#byKey.set(name, ofKey);
    ofKey.push(record);
    return record;
  }

  noteIncarnation(node: string, incarnation: number): void {
    const name = `${node} ${incarnation}`;
    this.#incarnations.set(name, (this.#incarnations.get(name) ?? 0) + 1);
  }

  /**
   * Whether the node has used this incarnation twice, which happens if it lost its disk while its
   * clock was behind its incarnations. No guarantees apply in that case
   * (docs/reference/edge-cases.md).
   */
  isRepeated(node: string, incarnation: number): boolean {
    return (this.#incarnations.get(`${node} ${incarnation}`) ?? 0) > 1;
  }

  /** All writes of a key, whatever their outcome. */
  writesOf(keyspace: KeyspaceNumber, key: string): readonly WriteRecord[] {
    return this.#byKey.get(`${keyspace}/${key}`) ?? [];
  }

  writeOf(value: string): WriteRecord | undefined {
    return this.#byValue.get(value);
  }

  /**
   * Records the outcome that the writer received at `endMs`. `outcome` is undefined if there was no
   * response.
   */
  recordOutcome(record: WriteRecord, outcome: WriteOutcome | undefined, endMs: number): void {
    if (outcome?.kind === 'ok') {
      const { nodes, fallbacks } = outcome.receipt;
      const isSloppy = fallbacks.length > 0;
      Object.assign(record, { outcome: 'ok', dot: outcome.dot, isSloppy, nodes, endMs });
    } else if (outcome?.kind === 'condition-failed' && record.value === undefined) {
      // A delete that finds no value writes a tombstone if its read may have missed a write.
      record.endMs = endMs;
    } else if (outcome?.kind === 'not-applied' || outcome?.kind === 'condition-failed') {
      Object.assign(record, { outcome: 'not-applied', endMs });
    }
  }

  /**
   * Records the values that a client has read. Responses that involve a fallback are not recorded,
   * because their value may come from an unacknowledged write of an incarnation that the primaries
   * have since closed.
   */
  recordRead({ values, receipt }: Pick<Found, 'values' | 'receipt'>): void {
    if (values.length > 1) this.siblingsSeen += 1;
    if (receipt.fallbacks.length > 0) return;
    for (const { value, dot } of values) {
      const record = this.#byValue.get(String(value));
      if (record === undefined) continue;
      record.isShown = true;
      record.dot ??= dot;
    }
  }

  /** Records a value that a client has read from primaries, without its dot. */
  recordReadValue(value: string): void {
    const record = this.#byValue.get(value);
    if (record !== undefined) record.isShown = true;
  }

  /**
   * Returns the end time of the last flush that may have deleted the write, or -Infinity if there
   * is no such flush.
   */
  flushedUntilMs({ keyspace, startMs }: WriteRecord): number {
    const ends = this.flushes
      .filter((flush) => flush.keyspace === keyspace && startMs <= flush.lastMs)
      .map(({ lastMs }) => lastMs);
    return Math.max(...ends);
  }

  /** Whether a flush of the keyspace of `keyspace/key` has begun, whatever its outcome. */
  isFlushed(name: string): boolean {
    return this.flushes.some(({ keyspace }) => name.startsWith(`${keyspace}/`));
  }

  mayBeFlushed(write: WriteRecord): boolean {
    return this.flushedUntilMs(write) > 0;
  }

  /** Whether the write was acknowledged before a successful flush began that ended by `atMs`. */
  mustBeFlushed({ keyspace, endMs }: WriteRecord, atMs = Number.POSITIVE_INFINITY): boolean {
    return this.flushes.some(({ isDone, lastMs, ...flush }) => {
      return flush.keyspace === keyspace && isDone && endMs < flush.startMs && lastMs <= atMs;
    });
  }

  acknowledged(): number {
    return this.writes.filter((write) => write.outcome === 'ok').length;
  }
}
