// How loaded values are ordered among other writes. The coordinator of a batch decides on one
// stamp, from which all replicas derive the same objects.
//
// - The dots are new dots of the coordinator, and the context is its purge watermark. So these are
//   the objects that it would have written to absent keys, and purges and flushes cover them.
// - The times lie in a span that ended before the load began, and the origin precedes that of any
//   write since (causality/origin.ts). So a client's write wins, even if it has not seen the value.
// - A key that has an entry is left out, unless the entry was dead before the load, or comes from
//   an earlier attempt of the batch. The loaded value then supersedes the entry.

import type { Slot } from '../../../base/ids.ts';
import type { Dot } from '../../../dynamo/causality/dot.ts';
import { fromMillis, type HybridTime } from '../../../dynamo/causality/hybrid-clock.ts';
import { encodeObject } from '../../../dynamo/causality/object-format.ts';
import {
  laterOrigin,
  NO_NODE,
  NO_ORIGIN,
  type Origin,
  originOf,
  RACE_WINDOW_MS,
} from '../../../dynamo/causality/origin.ts';
import { hasLiveSibling, type ObjectVersion } from '../../../dynamo/causality/siblings.ts';
import type { Sibling } from '../../../dynamo/causality/stored-object.ts';
import {
  EMPTY_VECTOR,
  mergeVectors,
  type VersionVector,
  withDot,
} from '../../../dynamo/causality/version-vector.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import { TABLE_KEY_PREFIX_BYTES } from '../../../parts/storage/engine.ts';
import { RecordsReader } from './load-records.ts';

/** The times of a load are the second half of a millisecond, which other writes rarely reach. */
const TIME_SPAN = fromMillis(1) / 2;
/** A derived write has an origin within the race window, and the rest allows for clocks. */
const ORIGIN_AGE = fromMillis(2 * RACE_WINDOW_MS);

/** What a loaded value must follow. */
interface Predecessor {
  readonly context: VersionVector;
  readonly origin: Origin;
  readonly time: HybridTime;
}

/** The keys of a batch that have an entry, by their indexes. */
export interface PresentKeys {
  readonly kept: readonly number[];
  readonly superseded: readonly (Predecessor & { readonly indexes: readonly number[] })[];
}

export interface Stamp {
  /** The last of as many consecutive dots as a key has values. */
  readonly dot: Dot;
  /** The time at which the load began. */
  readonly time: HybridTime;
  /** Each watermark applies from its slot on. */
  readonly watermarks: readonly (readonly [Slot, VersionVector])[];
  /** What each replica has reported. */
  readonly present: readonly PresentKeys[];
}

export interface StampedRecords {
  readonly keyspace: Keyspace;
  readonly stamp: Stamp;
  readonly arePages: boolean;
}

/** Returns the time of a load that begins now. The clock must observe it before any write. */
export function chooseLoadTime(now: HybridTime): HybridTime {
  return fromMillis(Math.floor(now / fromMillis(1)) + 2);
}

/** In a linearizable keyspace, times are positions of the log, and a load precedes them all. */
function firstTimeOf({ isLinearizable }: Keyspace, loadTime: HybridTime): HybridTime {
  return isLinearizable ? 1 : loadTime - TIME_SPAN;
}

/** Collects the entries that one replica has for the keys of a batch. */
export class PresentKeysCollector {
  readonly #keyspace: Keyspace;
  readonly #loadTime: HybridTime;
  readonly #nowMs: number;
  readonly #kept: number[] = [];
  readonly #superseded = new Map<string, Predecessor & { readonly indexes: number[] }>();

  constructor(keyspace: Keyspace, { time, nowMs }: { time: HybridTime; nowMs: number }) {
    this.#keyspace = keyspace;
    this.#loadTime = time;
    this.#nowMs = nowMs;
  }

  get keys(): PresentKeys {
    return { kept: this.#kept, superseded: [...this.#superseded.values()] };
  }

  add(index: number, version: ObjectVersion): void {
    const { context, siblings } = version;
    const firstTime = firstTimeOf(this.#keyspace, this.#loadTime);
    const own = siblings.filter(({ time }) => time >= firstTime && time < firstTime + TIME_SPAN);
    const others = { context, siblings: siblings.filter((each) => !own.includes(each)) };
    // Positions do not tell when a key was deleted, so there a load writes every dead key.
    const isLater =
      !this.#keyspace.isLinearizable && others.siblings.some(({ time }) => time > firstTime);
    if (isLater || hasLiveSibling(others, this.#nowMs)) {
      this.#kept.push(index);
      return;
    }
    const origin = siblings.map(originOf).reduce(laterOrigin, NO_ORIGIN);
    const predecessor = { context, origin, time: Math.max(0, ...own.map(({ time }) => time)) };
    const name = JSON.stringify(predecessor);
    const group = this.#superseded.get(name) ?? { ...predecessor, indexes: [] };
    this.#superseded.set(name, group);
    group.indexes.push(index);
  }
}

/** Yields the table key and the encoded object of each record that is not left out. */
export function* stampRecords(
  records: Buffer,
  { arePages, keyspace, stamp }: StampedRecords,
): Generator<readonly [tableKey: Buffer, object: Buffer], void> {
  const { dot, present, watermarks } = stamp;
  const kept = new Set(present.flatMap((each) => each.kept));
  const predecessors = mergePredecessors(present);
  const firstTime = firstTimeOf(keyspace, stamp.time);
  const hasOrigins = !arePages && !keyspace.isLinearizable && keyspace.conflictRule !== 'merge';
  const origin = { time: Math.max(0, stamp.time - ORIGIN_AGE), node: NO_NODE };
  const mayBeExclusive = !arePages && keyspace.conflictRule === 'siblings';
  let context = withDot(EMPTY_VECTOR, dot);
  let nextWatermark = 0;
  for (const reader = new RecordsReader(records); reader.next(); ) {
    const { index, slot } = reader;
    for (; (watermarks[nextWatermark]?.[0] ?? slot + 1) <= slot; nextWatermark++) {
      context = withDot(watermarks[nextWatermark]![1], dot);
    }
    if (kept.has(index)) continue;
    const before = predecessors.get(index);
    const values = reader.readValues();
    const lastTime = Math.max(firstTime, (before?.time ?? 0) + 1) + values.length - 1;
    const siblings = values.map(({ expiresAt, isCollection, value }, age): Sibling => {
      return {
        dot: age === 0 ? dot : { actor: dot.actor, counter: dot.counter - age },
        time: lastTime - age,
        origin: hasOrigins ? laterOrigin(origin, before?.origin ?? origin) : undefined,
        expiresAt,
        isTombstone: false,
        isCollection,
        isExclusive: (mayBeExclusive && values.length === 1) || undefined,
        value,
      };
    });
    const object = encodeObject({
      context: before === undefined ? context : mergeVectors(context, before.context),
      siblings: siblings.reverse(),
    });
    yield [createTableKey(keyspace, slot, reader.key), object];
  }
}

function mergePredecessors(present: readonly PresentKeys[]): Map<number, Predecessor> {
  const merged = new Map<number, Predecessor>();
  for (const group of present.flatMap(({ superseded }) => superseded)) {
    for (const index of group.indexes) {
      const { context, origin, time } = merged.get(index) ?? group;
      merged.set(index, {
        context: mergeVectors(context, group.context),
        origin: laterOrigin(origin, group.origin),
        time: Math.max(time, group.time),
      });
    }
  }
  return merged;
}

function createTableKey({ number }: Keyspace, slot: Slot, key: Buffer): Buffer {
  const tableKey = Buffer.allocUnsafe(TABLE_KEY_PREFIX_BYTES + key.length);
  tableKey[0] = number;
  tableKey.writeUInt16BE(slot, 1);
  tableKey.set(key, TABLE_KEY_PREFIX_BYTES);
  return tableKey;
}
