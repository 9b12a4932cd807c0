// What the clients of a simulated run did and which answers they got: the evidence for the oracles.

import type { KeyspaceNumber } from '../../src/base/ids.ts';
import type { Dot } from '../../src/causality/dot.ts';
import type { VersionVector } from '../../src/causality/version-vector.ts';
import type { GetOutcome, WriteOutcome } from '../../src/node/store.ts';

export interface WriteRecord {
  readonly keyspace: KeyspaceNumber;
  readonly key: string;
  /** Unique in the run; undefined for a delete. */
  readonly value: string | undefined;
  /** Milliseconds since 1970; 0 if the value never expires. */
  readonly expiresAt: number;
  /**
   * Context that the writer sent; undefined for a blind write, which replaces the present value.
   */
  readonly seen: VersionVector | undefined;
  readonly startMs: number;
  /** The put of the same key before it in its pipeline, which it replaces, however late it is. */
  readonly follows?: WriteRecord | undefined;
  /** Infinity until the outcome is known: until then the write may still take effect. */
  endMs: number;
  /** `unknown`: indeterminate, or not answered, perhaps because the node crashed. */
  outcome: 'ok' | 'not-applied' | 'unknown';
  dot: Dot | undefined;
  /** Whether a fallback counted towards W. If so, a quorum of primaries may not know the write. */
  isSloppy: boolean;
  /** Ids of the nodes that counted towards W. */
  nodes: readonly string[];
  /** What History.forgetful() said when the write began. */
  readonly forgetful: ReadonlyMap<string, number>;
  /** Whether the node that the client asked forwarded the write. */
  readonly isForwarded: boolean;
  /** Whether a read returned it from primaries only. They had it durably at that time. */
  isShown: boolean;
}

type Found = Extract<GetOutcome, { kind: 'found' }>;

type Intent = Pick<WriteRecord, 'keyspace' | 'key' | 'value' | 'seen' | 'startMs'>;

type Optional = 'expiresAt' | 'isForwarded' | 'follows';

/**
 * Whether the write began after the end of the other, or after it in the same pipeline. One whose
 * outcome is unknown may take effect at any time.
 */
export function isAfter(write: WriteRecord, other: WriteRecord): boolean {
  if (other.endMs + 1 < write.startMs) return true;
  if (other.outcome === 'unknown') return false;
  let before = write.follows;
  while (before !== undefined && before !== other) before = before.follows;
  return before !== undefined;
}

/**
 * Whether the write may have missed the other, which was acknowledged before it: each node that
 * counted for both had lost its data in between, and was still being rebuilt. Then only nodes that
 * did not count for the write could have told of the other (docs/consistency.md).
 */
export function mayHaveMissed(write: WriteRecord, other: WriteRecord): boolean {
  const shared = write.nodes.filter((node) => other.nodes.includes(node));
  const hasForgotten = (node: string) => other.endMs < (write.forgetful.get(node) ?? 0);
  return shared.length > 0 && shared.every(hasForgotten);
}

export interface FlushRecord {
  readonly keyspace: KeyspaceNumber;
  readonly startMs: number;
  /** Writes that began after this time are certainly not deleted by the flush. */
  lastMs: number;
  /** Whether the flush reported success: all earlier writes are gone. Otherwise some may be. */
  isDone: boolean;
}

/** A read of a client with a session: what the client knew of the key before, and the answer. */
export interface SessionRead {
  readonly keyspace: KeyspaceNumber;
  readonly key: string;
  readonly known: VersionVector;
  readonly context: VersionVector;
  readonly values: readonly string[];
  /** Its own writes that were acknowledged before the read. */
  readonly written: readonly WriteRecord[];
}

/** How the answers to plain requests, which were expected at once, became final. */
export interface PlainAnswerCounts {
  getsConfirmed: number;
  /** Reads that the coordinator repeated, because another replica had another version. */
  getsRepeated: number;
  putsConfirmed: number;
  /** Puts that left their batch and became writes of their own. */
  putsResumed: number;
  /** Deletes that a batch took. */
  deletes: number;
}

const NOBODY: ReadonlyMap<string, number> = new Map();

export class History {
  /**
   * The nodes that have lost data and are not rebuilt yet, by their ids. Each may have forgotten
   * what it acknowledged before the time given. The disk-loss guard replaces this function.
   */
  forgetful: () => ReadonlyMap<string, number> = () => NOBODY;
  readonly plainAnswers: PlainAnswerCounts = {
    getsConfirmed: 0,
    getsRepeated: 0,
    putsConfirmed: 0,
    putsResumed: 0,
    deletes: 0,
  };
  readonly writes: WriteRecord[] = [];
  readonly flushes: FlushRecord[] = [];
  readonly sessionReads: SessionRead[] = [];
  /** Violations that were noticed while the run went on. */
  readonly violations: string[] = [];
  /** By the name of the node: when it last dropped slots that it could not read. */
  readonly droppedMs = new Map<string, number>();
  /** Acknowledgements that were checked on the disks. */
  inspections = 0;
  /** Reads that returned several values. */
  siblingsSeen = 0;
  readonly #byValue = new Map<string, WriteRecord>();
  /** By `keyspace/key`. */
  readonly #byKey = new Map<string, WriteRecord[]>();
  /** How often each node has taken each incarnation, by `node incarnation`. */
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
   * Whether the node has taken this incarnation twice: it lost its disk while its clock was behind
   * its incarnations. Nothing is promised then (docs/consistency.md).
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

  /** Records the outcome that the writer got at `endMs`; undefined if it got none. */
  conclude(record: WriteRecord, outcome: WriteOutcome | undefined, endMs: number): void {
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
   * Records the values that a client has read. An answer with a fallback proves less: its value may
   * belong to a write that nobody acknowledged, of an incarnation that the primaries have closed
   * since.
   */
  show({ values, receipt }: Pick<Found, 'values' | 'receipt'>): void {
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
  showValue(value: string): void {
    const record = this.#byValue.get(value);
    if (record !== undefined) record.isShown = true;
  }

  /** The end of the last flush that may have deleted the write; -Infinity if there is none. */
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
