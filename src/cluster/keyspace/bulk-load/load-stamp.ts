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

import { ByteWriter } from '../../../base/bytes.ts';
import type { Slot } from '../../../base/ids.ts';
import type { Dot } from '../../../dynamo/causality/dot.ts';
import { fromMillis, type HybridTime } from '../../../dynamo/causality/hybrid-clock.ts';
import { ObjectTemplate, writeObject } from '../../../dynamo/causality/object-format.ts';
import {
  laterOrigin,
  NO_NODE,
  NO_ORIGIN,
  type Origin,
  originOf,
  RACE_WINDOW_MS,
} from '../../../dynamo/causality/origin.ts';
import { hasLiveSibling, type ObjectVersion } from '../../../dynamo/causality/siblings.ts';
import type { Sibling, StoredObject } from '../../../dynamo/causality/stored-object.ts';
import {
  covers,
  descends,
  EMPTY_VECTOR,
  mergeVectors,
  type VersionVector,
  withDot,
} from '../../../dynamo/causality/version-vector.ts';
import { withTable } from '../../../dynamo/crdt/active-write.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import type { ChunkValue } from '../../../dynamo/protocol/messages/collection-chunks.ts';
import { type OnlyValue, RecordsReader } from './load-records.ts';

/** The times of a load are the second half of a millisecond, which other writes rarely reach. */
const TIME_SPAN = fromMillis(1) / 2;
/** A derived write has an origin within the race window, and the rest allows for clocks. */
const ORIGIN_AGE = fromMillis(2 * RACE_WINDOW_MS);
/** A longer key or object gets a new view, whose cost does not matter beside its bytes. */
const REUSED_VIEW_BYTES_MAX = 2048;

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

/** Turns the records that are not left out into the keys and objects of a table. */
export class RecordStamper {
  readonly #rules: StampedRecords;
  readonly #reader: RecordsReader;
  readonly #kept: ReadonlySet<number>;
  readonly #predecessors: ReadonlyMap<number, Predecessor>;
  readonly #key = new EntryWriter();
  readonly #object = new EntryWriter();
  #context: VersionVector;
  #nextWatermark = 0;
  /** For the current context, by whether the value expires and whether it is a collection. */
  #templates: ObjectTemplate[] = [];

  constructor(records: Buffer, rules: StampedRecords) {
    const { dot, present } = rules.stamp;
    this.#rules = rules;
    this.#reader = new RecordsReader(records);
    this.#kept = new Set(present.kept);
    this.#predecessors = mergePredecessors([present]);
    this.#context = withDot(EMPTY_VECTOR, dot);
  }

  /** The current table key. It is valid until the next call of next(), as is the object. */
  get key(): Buffer {
    return this.#key.content;
  }

  get object(): Buffer {
    return this.#object.content;
  }

  /** Advances to the next record. Returns false after the last record. */
  next(): boolean {
    const reader = this.#reader;
    do {
      if (!reader.next()) return false;
    } while (this.#kept.has(reader.index));
    this.#enterSlot(reader.slot);
    const key = this.#key.begin();
    key.u8(this.#rules.keyspace.number);
    key.u16(reader.slot);
    key.span(reader.key);
    const before = this.#predecessors.get(reader.index);
    let only = before === undefined ? reader.readOnlyValue() : undefined;
    // The table of a collection names its elements, so no template fits.
    if (only?.isCollection && this.#rules.keyspace.isActiveActive) only = undefined;
    const object = this.#object.begin();
    if (only === undefined) writeObject(object, this.#createObject(reader.readValues(), before));
    else this.#findTemplate(only).write(object, only.value, only.expiresAt);
    return true;
  }

  #enterSlot(slot: Slot): void {
    const { dot, watermarks } = this.#rules.stamp;
    for (; this.#nextWatermark < watermarks.length; this.#nextWatermark++) {
      const [fromSlot, watermark] = watermarks[this.#nextWatermark]!;
      if (fromSlot > slot) return;
      this.#context = withDot(watermark, dot);
      this.#templates = [];
    }
  }

  #findTemplate({ expiresAt, isCollection }: OnlyValue): ObjectTemplate {
    const kind = (expiresAt === 0 ? 0 : 1) + (isCollection ? 2 : 0);
    if (this.#templates[kind] === undefined) {
      const { context, siblings } = this.#createObject(this.#reader.readValues(), undefined);
      this.#templates[kind] = new ObjectTemplate(context, siblings[0]!);
    }
    return this.#templates[kind];
  }

  #createObject(values: readonly ChunkValue[], before: Predecessor | undefined): StoredObject {
    const { arePages, keyspace, stamp } = this.#rules;
    const { dot } = stamp;
    const firstTime = firstTimeOf(keyspace, stamp.time);
    const isOrdered = !keyspace.isLinearizable && !keyspace.isActiveActive;
    const hasOrigins = !arePages && isOrdered && keyspace.conflictRule !== 'merge';
    const origin = { time: Math.max(0, stamp.time - ORIGIN_AGE), node: NO_NODE };
    const mayBeExclusive = !arePages && keyspace.conflictRule === 'siblings';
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
    return {
      context: before === undefined ? this.#context : mergeVectors(this.#context, before.context),
      siblings: keyspace.isActiveActive ? siblings.map(withTable) : siblings.reverse(),
    };
  }
}

/** Writes one key or object after the other into the same memory, and reuses its views too. */
class EntryWriter {
  readonly #writer = new ByteWriter(Buffer.allocUnsafeSlow(REUSED_VIEW_BYTES_MAX));
  readonly #views = new Array<Buffer | undefined>(REUSED_VIEW_BYTES_MAX);
  #memory: Buffer | undefined;

  get content(): Buffer {
    const w = this.#writer;
    if (w.length >= REUSED_VIEW_BYTES_MAX) return w.view();
    const memory = w.reserve(0);
    if (memory !== this.#memory) {
      this.#memory = memory;
      this.#views.fill(undefined);
    }
    this.#views[w.length] ??= w.view();
    return this.#views[w.length]!;
  }

  begin(): ByteWriter {
    this.#writer.clear();
    return this.#writer;
  }
}

/** The keys of an earlier attempt have the same predecessor, which is sent only once. */
function groupPredecessors(byIndex: ReadonlyMap<number, Predecessor>): PresentKeys['superseded'] {
  const groups = new Map<string, Predecessor & { readonly indexes: number[] }>();
  for (const [index, predecessor] of byIndex) {
    const name = JSON.stringify(predecessor);
    groups.getOrInsert(name, { ...predecessor, indexes: [] }).indexes.push(index);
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
