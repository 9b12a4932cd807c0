// How loaded values are ordered among other writes. The coordinator of a batch decides on one
// stamp, from which all replicas derive the same objects.
//
// - The dots are new dots of the coordinator, and the context is its purge watermark. So these are
//   the objects that it would have written to absent keys, and purges and flushes cover them.
// - The times lie in a span that ended before the load began, and the origin precedes that of any
//   write since (causality/origin.ts). So a client's write wins, even if it has not seen the value.
// - A key that has an entry is left out, unless the entry was dead before the load, or comes from
//   an earlier attempt of the batch. The loaded value then supersedes the entry, and also the value
//   on a replica that has missed the delete.
// - In a linearizable keyspace, times do not tell when a key was deleted. A load therefore begins
//   there only if all deleted keys are purged, and takes every later entry for that of a client.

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
  covers,
  descends,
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

/** What one replica has of the keys of a batch. */
export interface FoundKeys extends PresentKeys {
  /** The values from before the load. They are kept unless another replica has their deletes. */
  readonly earlier: readonly (readonly [index: number, context: VersionVector])[];
}

export const NO_PRESENT_KEYS: PresentKeys = { kept: [], superseded: [] };

export interface Stamp {
  /** The last of as many consecutive dots as a key has values. */
  readonly dot: Dot;
  /** The time at which the load began. */
  readonly time: HybridTime;
  /** Each watermark applies from its slot on. */
  readonly watermarks: readonly (readonly [Slot, VersionVector])[];
  readonly present: PresentKeys;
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
  readonly #earlier: [number, VersionVector][] = [];
  readonly #superseded = new Map<number, Predecessor>();

  constructor(keyspace: Keyspace, { time, nowMs }: { time: HybridTime; nowMs: number }) {
    this.#keyspace = keyspace;
    this.#loadTime = time;
    this.#nowMs = nowMs;
  }

  get keys(): FoundKeys {
    const superseded = groupPredecessors(this.#superseded);
    return { kept: this.#kept, earlier: this.#earlier, superseded };
  }

  /** `watermark` is that of the key's slot. */
  add(index: number, version: ObjectVersion, watermark: VersionVector): void {
    const { context, siblings } = version;
    const firstTime = firstTimeOf(this.#keyspace, this.#loadTime);
    const own = siblings.filter(({ time }) => time >= firstTime && time < firstTime + TIME_SPAN);
    const others = { context, siblings: siblings.filter((each) => !own.includes(each)) };
    const isLater = others.siblings.some(({ dot, time }) => {
      return this.#keyspace.isLinearizable ? !covers(watermark, dot) : time > firstTime;
    });
    if (isLater) this.#kept.push(index);
    else if (hasLiveSibling(others, this.#nowMs)) this.#earlier.push([index, context]);
    else {
      const origin = siblings.map(originOf).reduce(laterOrigin, NO_ORIGIN);
      const time = Math.max(0, ...own.map((each) => each.time));
      this.#superseded.set(index, { context, origin, time });
    }
  }
}

/** Decides from the reports of all replicas which keys are left out. */
export function combineFoundKeys(reports: readonly FoundKeys[]): PresentKeys {
  const kept = new Set(reports.flatMap((report) => report.kept));
  const predecessors = mergePredecessors(reports);
  for (const [index, context] of reports.flatMap(({ earlier }) => earlier)) {
    if (!descends(predecessors.get(index)?.context ?? EMPTY_VECTOR, context)) kept.add(index);
  }
  return { kept: [...kept], superseded: groupPredecessors(predecessors) };
}

/** Yields the table key and the encoded object of each record that is not left out. */
export function* stampRecords(
  records: Buffer,
  { arePages, keyspace, stamp }: StampedRecords,
): Generator<readonly [tableKey: Buffer, object: Buffer], void> {
  const { dot, present, watermarks } = stamp;
  const kept = new Set(present.kept);
  const predecessors = mergePredecessors([present]);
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

/** The keys of an earlier attempt have the same predecessor, which is sent only once. */
function groupPredecessors(byIndex: ReadonlyMap<number, Predecessor>): PresentKeys['superseded'] {
  const groups = new Map<string, Predecessor & { readonly indexes: number[] }>();
  for (const [index, predecessor] of byIndex) {
    const name = JSON.stringify(predecessor);
    const group = groups.get(name) ?? { ...predecessor, indexes: [] };
    groups.set(name, group);
    group.indexes.push(index);
  }
  return [...groups.values()];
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
