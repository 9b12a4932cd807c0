// Stores the logs of this node's groups in the storage engine.
//
//   keyspace 255, slot 0
//   key: 07                        value: u8 flags │ varint count │ (u8 keyspace │ varint term)*
//   key: 08 │ group                value: varint term │ base │ base epoch │ lost position
//   key: 09 │ group │ varint cell  value: entry (protocol/messages/log-messages.ts)
//   key: the same │ u32 index      value: a value that this entry omits
//
// The flags are 1 if release 0.1.0 has written the record, 2 while the node is recovering, 4 if
// marked entries were just skipped, and 8 if the directory has no intents. The terms after them are
// fences: there is no election up to such a term. The base is the last trimmed position. The lost
// position is one that a lost log may have reached, or 0.
//
// An entry takes the lowest free cell of its group. A few keys are thus overwritten again and
// again, and trimmed entries leave no trail of removals that a start would have to scan.
//
// An entry is a shared value of the engine, so its objects are not stored again when it is applied.
// A value that it repeats has a record of its own, which shares its bytes with the key's copy.

import { assert } from '../../../base/assert.ts';
import { ByteReader, ByteWriter, copyUnpooled, readMany } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { bisect } from '../../../base/lists/bisect.ts';
import { appendTo } from '../../../base/lists/short-lists.ts';
import type {
  NodeEngine,
  RecordChange,
  RecordKey,
  RecordPut,
} from '../../../dynamo/local-data/node-engine.ts';
import { readKeyspace } from '../../../dynamo/protocol/field-codec.ts';
import { readGroupId, writeGroupId } from '../../../dynamo/protocol/group-id.ts';
import { PURGE_KEYSPACE } from '../../../dynamo/protocol/keyspace.ts';
import {
  type GroupId,
  type LogEntry,
  readEntry,
  writeEntry,
} from '../../../dynamo/protocol/messages/log-messages.ts';
import {
  abridge,
  expand,
  fillIn,
  viewValue,
} from '../../../dynamo/protocol/messages/repeated-values.ts';
import type { Entry } from '../../../parts/storage/engine.ts';
import {
  CommonSuffix,
  type SharedPart,
  SharedValue,
  type SpaceUse,
} from '../../../parts/storage/engine-key.ts';
import { bytesOfEntry, EMPTY_LOG, type LogState } from '../../raft/log-state.ts';
import { Retention } from './retention.ts';

/** The term that build 967a4e78 promised for a slot of a linearizable keyspace. */
const SLOT_TERM = 6;
const NODE = 7;
const HEADER = 8;
const ENTRY = 9;
const IS_FROM_FIRST_RELEASE = 1;
const IS_RECOVERING = 2;
const HAS_SKIPPED = 4;
const IS_FREE_OF_INTENTS = 8;

/** The slot of keyspace 255 that holds the records. */
export const LOG_SLOT = 0 as Slot;

/** Larger entries are encoded in memory of their own, which is not kept. */
const SCRATCH_BYTES_MAX = 1024 * 1024;
/** Holds the values of one call of save(), until the engine has copied them. */
const scratch = new ByteWriter();
const NO_PUTS: readonly RecordPut[] = [];

export interface StoredLog {
  readonly id: GroupId;
  state: LogState;
  /** The entry in each cell. */
  cells: readonly (LogEntry | undefined)[];
  readonly keys: RecordKeys;
  /** Sequence number of the last write; 0 if there was none since the start. */
  sequence: number;
}

interface PlacedEntry {
  readonly log: StoredLog;
  readonly cell: number;
  readonly entry: LogEntry;
}

/** Where the engine has the items of an entry, which are abridged if it repeats values. */
export interface StoredItems extends SharedPart {
  /** The records of these values. */
  readonly values: readonly RecordKey[];
}

export class LogStore {
  /** Whether this node may have lost promises or entries (recovery.ts). */
  isRecovering: boolean;
  /** Whether marked entries were skipped within the last request timeout (key-marks.ts). */
  hasSkipped = false;
  /** Whether a search has found no intent in the directory (node/intent-upgrade.ts). */
  isFreeOfIntents = false;
  readonly retention: Retention;
  readonly #engine: NodeEngine;
  readonly #storedItems = new WeakMap<LogEntry, StoredItems>();
  readonly #logs = new Map<string, StoredLog>();
  /** Maps a keyspace to the term up to which this node elects no leader in it. */
  readonly #fences = new Map<KeyspaceNumber, number>();
  #hasNodeRecord = false;
  /** The entry that load() has read last, and the number of its values that have followed. */
  #loading: { readonly key: Buffer; readonly entry: LogEntry; valueCount: number } | undefined;

  constructor(engine: NodeEngine) {
    this.#engine = engine;
    this.retention = new Retention(engine.memory);
    // The first run of a new directory may have crashed before it stored this flag, or anything
    // else.
    this.isRecovering = engine.identity.incarnationBefore === 0 || engine.newestTime() === 0;
  }

  get logs(): Iterable<StoredLog> {
    return this.#logs.values();
  }

  /** Returns the log of a group, which is empty if nothing is stored. */
  logOf(id: GroupId): StoredLog {
    return this.#logs.getOrInsertComputed(nameOfGroup(id), () => {
      const ownId = { keyspace: id.keyspace, members: id.members };
      return { id: ownId, state: EMPTY_LOG, cells: [], keys: new RecordKeys(ownId), sequence: 0 };
    });
  }

  fenceOf(keyspace: KeyspaceNumber): number {
    return this.#fences.get(keyspace) ?? 0;
  }

  /** Raises the fence in memory; saveNode() stores it. */
  raiseFence(keyspace: KeyspaceNumber, term: number): void {
    if (term > this.fenceOf(keyspace)) this.#fences.set(keyspace, term);
  }

  /** Stores the flags and fences. Throws and rejects with the errors of Engine.write. */
  saveNode(): Promise<void> {
    const { durable } = this.#engine.write([this.#nodePut(!this.#hasNodeRecord)], 0, 'drop');
    this.#hasNodeRecord = true;
    return durable;
  }

  /** Stores that the last skip is over. */
  clearSkipped(): void {
    this.hasSkipped = false;
    this.trySaveNode();
  }

  noteFreeOfIntents(): void {
    this.isFreeOfIntents = true;
    this.trySaveNode();
  }

  /** Stores flags whose loss only makes the next start take longer, or recover again. */
  trySaveNode(): void {
    try {
      this.saveNode().catch(() => undefined);
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
    }
  }

  /**
   * Replaces the state of a log in one atomic write. Throws the errors of Engine.write, in which
   * case nothing has changed.
   */
  save(log: StoredLog, next: LogState, use: SpaceUse): void {
    if (next === log.state) return;
    const cells = assignCells(log.cells, next.entries);
    scratch.clear();
    let changes: RecordChange[] = [
      putOf(log.keys.header, encodeHeader(scratch, next), log.state === EMPTY_LOG),
    ];
    for (let cell = 0; cell < Math.max(cells.length, log.cells.length); cell++) {
      const before = log.cells[cell];
      const entry = cells[cell];
      if (entry === before) continue;
      for (let index = 0; index < (before?.repeated?.length ?? 0); index++) {
        changes.push(removalOf(log.keys.ofValue(cell, index)));
      }
      if (entry === undefined) changes.push(removalOf(log.keys.ofCell(cell)));
      else changes = this.#appendPuts(changes, { log, cell, entry });
    }
    log.sequence = this.#engine.write(changes, 0, use).sequence;
    log.state = next;
    log.cells = cells;
  }

  /** Returns where the engine has the items of an entry that was saved since the start. */
  locateItems(entry: LogEntry): StoredItems | undefined {
    return this.#storedItems.get(entry);
  }

  /** Returns the list to use from then on; see appendTo(). */
  #appendPuts(changes: RecordChange[], placed: PlacedEntry): RecordChange[] {
    const { log, cell, entry } = placed;
    assert(entry.omitted === undefined, 'a log has only complete entries');
    const stored = abridge(entry);
    const isLarge = scratch.length + bytesOfEntry(stored) > SCRATCH_BYTES_MAX;
    const w = isLarge ? writerFor(stored) : scratch;
    const start = w.length;
    const offset = writeEntry(w, stored) - start;
    const source = new SharedValue();
    const values = listValuePuts(placed);
    this.#storedItems.set(entry, { source, offset, values });
    const put = putOf(log.keys.ofCell(cell), w.view(start), log.cells[cell] === undefined, source);
    const extended = appendTo(changes, put);
    for (const value of values) extended.push(value);
    return extended;
  }

  /** Loads a record at startup. Other kinds of records in its keyspace are ignored. */
  load({ key, value }: Entry): void {
    const k = new ByteReader(key);
    const v = new ByteReader(Buffer.from(value));
    const kind = k.u8();
    // The fencing tokens of the log must be greater than those that were issued before it.
    if (kind === SLOT_TERM) this.raiseFence(readKeyspace(k), v.varint());
    else if (kind === NODE) this.#loadNode(v);
    else if (kind === HEADER) {
      const log = this.logOf(readGroupId(k));
      const header = { term: v.varint(), base: v.varint(), baseEpoch: v.varint() };
      log.state = { ...log.state, ...header, lost: v.varint() };
    } else if (kind === ENTRY) {
      const log = this.logOf(readGroupId(k));
      const cell = k.varint();
      const entry = this.#loadEntry(key.subarray(0, k.at), k.left > 0 ? k.u32() : undefined, v);
      if (entry === undefined) return;
      const length = Math.max(log.cells.length, cell + 1);
      log.cells = Array.from({ length }, (_, each) => (each === cell ? entry : log.cells[each]));
      const entries = [...log.state.entries, entry].sort((a, b) => a.position - b.position);
      log.state = { ...log.state, entries };
    }
  }

  /** Returns an entry once it is complete. The records of its values directly follow its own. */
  #loadEntry(key: Buffer, valueIndex: number | undefined, r: ByteReader): LogEntry | undefined {
    if (valueIndex === undefined) {
      this.#loading = { key: Buffer.from(key), entry: expand(readEntry(r)), valueCount: 0 };
    } else {
      const value = this.#loading?.entry.repeated?.[valueIndex];
      // The record of the entry was unreadable, so all logs will be discarded.
      if (value === undefined || !this.#loading?.key.equals(key)) return undefined;
      fillIn(this.#loading.entry, value, r.rest());
      this.#loading.valueCount += 1;
    }
    const { entry, valueCount } = this.#loading;
    if (valueCount < (entry.repeated?.length ?? 0)) return undefined;
    this.#loading = undefined;
    return entry;
  }

  /**
   * Discards what was loaded, because some of it was unreadable and a log with holes must not be
   * used. Throws the errors of Engine.write.
   */
  discardLoaded(): void {
    this.isRecovering = true;
    const logs = [...this.#logs.values()].map((log) => [log, { ...EMPTY_LOG }] as const);
    for (const [log, empty] of logs) log.state = { ...empty };
    this.saveNode().catch(() => undefined);
    for (const [log, empty] of logs) this.save(log, empty, 'drop');
  }

  /** Returns all records, so that they can be rewritten. */
  records(): RecordPut[] {
    const logs = [...this.#logs.values()].filter(({ state }) => state !== EMPTY_LOG);
    const puts = logs.flatMap((log) => [
      putOf(log.keys.header, encodeHeader(new ByteWriter(40), log.state), true),
      ...log.cells.flatMap((entry, cell) => {
        if (entry === undefined) return [];
        const put = putOf(log.keys.ofCell(cell), encodeEntry(abridge(entry)), true);
        return [put, ...listValuePuts({ log, cell, entry })];
      }),
    ]);
    this.#hasNodeRecord = true;
    return [this.#nodePut(true), ...puts];
  }

  #loadNode(r: ByteReader): void {
    const flags = r.u8();
    this.#hasNodeRecord = true;
    this.isRecovering = (flags & IS_RECOVERING) !== 0;
    this.hasSkipped = (flags & HAS_SKIPPED) !== 0;
    this.isFreeOfIntents = (flags & IS_FREE_OF_INTENTS) !== 0;
    readMany(r, () => this.raiseFence(readKeyspace(r), r.varint()));
  }

  #nodePut(isFirst: boolean): RecordPut {
    const w = new ByteWriter(32);
    w.u8(
      (this.isFreeOfIntents ? IS_FREE_OF_INTENTS : 0) |
        (this.isRecovering ? IS_RECOVERING : 0) |
        (this.hasSkipped ? HAS_SKIPPED : 0),
    );
    w.varint(this.#fences.size);
    for (const [keyspace, term] of this.#fences) {
      w.u8(keyspace);
      w.varint(term);
    }
    return putOf(Buffer.from([NODE]), w.view(), isFirst);
  }
}

/** Whether a release after 0.1.0 has stored the flags. Rejects with the errors of Engine.get. */
export async function hasNodeRecordAfterFirstRelease(engine: NodeEngine): Promise<boolean> {
  const key = Buffer.of(NODE);
  const stored = await engine.get({ keyspace: PURGE_KEYSPACE, slot: LOG_SLOT, key });
  return stored !== undefined && (stored.value.readUInt8() & IS_FROM_FIRST_RELEASE) === 0;
}

export function nameOfGroup({ keyspace, members }: GroupId): string {
  return `${keyspace}:${members.join()}`;
}

/** Leaves stored entries in their cells, and gives the lowest free cells to new entries. */
function assignCells(before: StoredLog['cells'], entries: readonly LogEntry[]): StoredLog['cells'] {
  const cells = before.slice();
  const hasCell = new Array<boolean>(entries.length).fill(false);
  for (let cell = 0; cell < cells.length; cell++) {
    const entry = cells[cell];
    const index = entry === undefined ? -1 : indexOfEntry(entries, entry);
    if (index < 0) cells[cell] = undefined;
    else hasCell[index] = true;
  }
  let free = 0;
  for (let index = 0; index < entries.length; index++) {
    if (hasCell[index]) continue;
    while (cells[free] !== undefined) free += 1;
    cells[free] = entries[index];
  }
  while (cells.length > 0 && cells.at(-1) === undefined) cells.pop();
  return cells;
}

/** Like indexOf(), by a binary search of the positions. */
function indexOfEntry(entries: readonly LogEntry[], entry: LogEntry): number {
  const index = bisect(entries.length, (at) => (entries[at] as LogEntry).position < entry.position);
  return entries[index] === entry ? index : -1;
}

/** `w` must be empty. */
function encodeHeader(w: ByteWriter, state: LogState): Buffer {
  w.varint(state.term);
  w.varint(state.base);
  w.varint(state.baseEpoch);
  w.varint(state.lost);
  return w.view();
}

function encodeEntry(entry: LogEntry): Buffer {
  const w = writerFor(entry);
  writeEntry(w, entry);
  return w.view();
}

function writerFor(entry: LogEntry): ByteWriter {
  return new ByteWriter(bytesOfEntry(entry) + 32);
}

function putOf(key: Buffer, value: Buffer, isFirst: boolean, shared?: SharedValue): RecordPut {
  const growth = isFirst ? 1 : 0;
  return { kind: 'put', keyspace: PURGE_KEYSPACE, slot: LOG_SLOT, key, value, growth, shared };
}

function removalOf(key: Buffer): RecordChange {
  return { kind: 'removal', keyspace: PURGE_KEYSPACE, slot: LOG_SLOT, key, growth: -1 };
}

function listValuePuts({ log, cell, entry }: PlacedEntry): readonly RecordPut[] {
  if (entry.repeated === undefined) return NO_PUTS;
  return entry.repeated.map((value, index) => {
    const copy = { keyspace: log.id.keyspace, slot: value.slot, key: value.key };
    const put = putOf(log.keys.ofValue(cell, index), viewValue(entry.items, value), true);
    return { ...put, excerpt: new CommonSuffix(copy, 0) };
  });
}

/** The log of a group whose members all keep up has fewer entries. */
const CACHED_CELLS = 8;

/** The keys of the records of one group. */
class RecordKeys {
  readonly header: Buffer;
  readonly #id: GroupId;
  readonly #cells: Buffer[] = [];

  constructor(id: GroupId) {
    this.header = copyUnpooled(keyOf(HEADER, id));
    this.#id = id;
  }

  ofCell(cell: number): Buffer {
    if (cell >= CACHED_CELLS) return keyOf(ENTRY, this.#id, cell);
    return (this.#cells[cell] ??= copyUnpooled(keyOf(ENTRY, this.#id, cell)));
  }

  ofValue(cell: number, index: number): Buffer {
    const w = new ByteWriter(32);
    w.raw(this.ofCell(cell));
    w.u32(index);
    return w.view();
  }
}

function keyOf(kind: number, id: GroupId, cell?: number): Buffer {
  const w = new ByteWriter(32);
  w.u8(kind);
  writeGroupId(w, id);
  if (cell !== undefined) w.varint(cell);
  return w.view();
}
