// Finds the hashes whose fields are due, and has the leader expire and free those fields
// (expire-fields.ts). The first live primary of a slot does this. The other replicas keep the same
// schedule, and ask the leader for a hash that stays due, which that primary may lack.
//
// Each write of a head with expiring fields puts its key and its next time into the index of its
// slot. The index is bounded, and empty after a start. So the engine stores a flag for each slot
// with such a head, and a slot is scanned when a key that is missing from its index may be due.
// Later scans read only the subranges with such keys (expiry/expiry-schedule.ts).
//
//   flag   key u8 16 │ u8 keyspace      value empty      in the purge keyspace
//
// Invariant: for each such head, the index lists its key, or `unindexedFromMs` is no later than its
// next time. The index may also list keys that have been overwritten.

import { ByteSpan, NO_BYTES } from '../../../../base/bytes.ts';
import { KvorumError } from '../../../../base/errors.ts';
import { fanOut } from '../../../../base/fan-out.ts';
import type { Timer } from '../../../../base/host/host.ts';
import { type KeyspaceNumber, toSlotIndex } from '../../../../base/ids.ts';
import type { Entry } from '../../../../parts/storage/engine.ts';
import { decodeObject } from '../../../causality/object-format.ts';
import type { Rank } from '../../../causality/rank.ts';
import type { StoredObject } from '../../../causality/stored-object.ts';
import { EXPIRING_FIELDS_MARK } from '../../../local-data/entry-marks.ts';
import type { RecordKey, RecordPut } from '../../../local-data/node-engine.ts';
import { expiringHeadOf, hasExpiringHead } from '../../../objects/expiring-head.ts';
import type { KeyAt, SlotAt } from '../../../protocol/addressing.ts';
import type { FieldExpiry, FieldExpiryListener } from '../../../protocol/execution.ts';
import { PURGE_KEYSPACE } from '../../../protocol/keyspace.ts';
import { FIELD_EXPIRIES, type RunOnPages } from '../../../protocol/messages/page-commands.ts';
import type { BaseContext } from '../base-context.ts';
import { SlotIndex } from './dead-slots.ts';
import type { IndexMemory } from './dying-keys.ts';
import { ExpirySchedule } from './expiry-schedule.ts';

const FLAG = 16;
const NEVER = Number.POSITIVE_INFINITY;
/** The interval of the checks, as in Redis. */
const TICK_MS = 100;
/** A hash that this node could not expire, or had to leave to another node, waits this long. */
const RETRY_MS = 1_000;
/** Number of hashes that are expired at once, and thus in one entry of the log. */
const WORKERS_MAX = 64;

interface FlaggedSlot extends SlotAt {
  readonly index: SlotIndex;
  /** The times of the keys that are missing from the index, once the slot has been scanned. */
  schedule?: ExpirySchedule;
  /** Counts the writes of heads, which shows whether a copy that was read may be outdated. */
  writes: number;
  expectsTable?: boolean;
}

export class FieldExpirer {
  readonly #context: BaseContext;
  /** The slots that are flagged as having expiring hash fields, by slot index. */
  readonly #slots = new Map<number, FlaggedSlot>();
  readonly #memory: IndexMemory = { bytes: 0, ampleBytes: 0 };
  readonly #key = new ByteSpan();
  /** Undefined before start() and after close(). */
  #submit: RunOnPages | undefined;
  /** Stays set after close(), because a leader that stops still commits its open batches. */
  #onExpiry: FieldExpiryListener | undefined;
  /** Stays set while a check runs. */
  #timer: Timer | undefined;
  #isScanning = false;

  constructor(context: BaseContext) {
    this.#context = context;
  }

  /** Takes note of an entry of the purge keyspace, if it is a flag. */
  load({ key, slot }: Entry): void {
    if (key[0] === FLAG) this.loadFlag({ keyspace: key[1] as KeyspaceNumber, slot });
  }

  /** Takes note of a slot that was flagged before the start. */
  loadFlag(at: SlotAt): void {
    this.#flag(at).index.unindexedFromMs = 0;
  }

  /** Returns the records of all flags, so that they can be rewritten. */
  records(): RecordPut[] {
    return [...this.#slots.values()].map(flagPut);
  }

  start(submit: RunOnPages, onExpiry: FieldExpiryListener): void {
    this.#submit = submit;
    this.#onExpiry = onExpiry;
    this.#checkLater();
  }

  close(): void {
    this.#submit = undefined;
    this.#timer?.cancel();
  }

  /** Reports, for keyspace events, an expiry that this node has committed as the leader. */
  report(at: KeyAt, expiry: FieldExpiry, rank: Rank): void {
    this.#onExpiry?.(at, expiry, rank);
  }

  /** Returns the flag that must be written together with an object, if any. */
  missingFlag(at: SlotAt, object: StoredObject): RecordPut | undefined {
    return hasExpiringHead(object) && !this.#slots.has(toSlotIndex(at)) ? flagPut(at) : undefined;
  }

  /** Records a change of a key that was or has become a collection. */
  noteHead(at: KeyAt, before: StoredObject, after: StoredObject): void {
    const isExpiring = hasExpiringHead(after);
    if (!isExpiring && !hasExpiringHead(before)) return;
    const slot = this.#slots.get(toSlotIndex(at)) ?? (isExpiring ? this.#flag(at) : undefined);
    if (slot === undefined) return;
    slot.writes += 1;
    // A key without expiring fields leaves the index at the next check.
    const dueMs = this.#dueMsOf(after);
    this.#add(slot, at.key, dueMs === NEVER ? 0 : dueMs);
  }

  /**
   * Writes the flag of a slot that is about to get such heads in a table, and keeps it until
   * endExpecting(). Throws the errors of Engine.write.
   */
  expectTable(at: SlotAt): void {
    if (!this.#slots.has(toSlotIndex(at))) this.#context.engine.write([flagPut(at)]);
    (this.#slots.get(toSlotIndex(at)) ?? this.#flag(at)).expectsTable = true;
  }

  /** Ends the slot's wait for a transferred table, if any, and makes the slot due for a scan. */
  endExpecting(at: SlotAt): void {
    const slot = this.#slots.get(toSlotIndex(at));
    if (!slot?.expectsTable) return;
    slot.expectsTable = false;
    this.rescan(at);
  }

  /** Makes a flagged slot due for a scan, because it has keys that no earlier scan could read. */
  rescan(at: SlotAt): void {
    const slot = this.#slots.get(toSlotIndex(at));
    if (slot === undefined) return;
    slot.schedule = undefined;
    slot.index.unindexedFromMs = 0;
  }

  #flag({ keyspace, slot }: SlotAt): FlaggedSlot {
    const flagged = { keyspace, slot, index: new SlotIndex(this.#memory), writes: 0 };
    this.#slots.set(toSlotIndex(flagged), flagged);
    this.#checkLater();
    return flagged;
  }

  #dueMsOf(object: StoredObject): number {
    const expiries = expiringHeadOf(object, this.#context.view.wallMs())?.expiries;
    if (expiries === undefined) return NEVER;
    return expiries.expiredCount > 0 ? 0 : expiries.nextMs;
  }

  /** Keys that are due later leave half of the memory free, so that each scan makes progress. */
  #add(slot: FlaggedSlot, key: Buffer, dueMs: number): void {
    const { engine, view } = this.#context;
    const bytesMax = engine.memory.indexBytesMax / (dueMs <= view.wallMs() ? 1 : 2);
    this.#key.pointAt(key);
    if (!slot.index.keys.add(this.#key, dueMs, bytesMax)) this.#leaveToScan(slot, key, dueMs);
  }

  #leaveToScan({ index, schedule }: FlaggedSlot, key: Buffer, dueMs: number): void {
    schedule?.note(key, dueMs);
    index.unindexedFromMs = Math.min(index.unindexedFromMs, dueMs);
  }

  #checkLater(): void {
    if (this.#submit === undefined || this.#slots.size === 0) return;
    this.#timer ??= this.#context.clock.after(TICK_MS, async () => {
      await this.#check();
      this.#timer = undefined;
      this.#checkLater();
    });
  }

  async #check(): Promise<void> {
    const { engine, view } = this.#context;
    const nowMs = view.wallMs();
    const due: FlaggedSlot[] = [];
    const unindexed: FlaggedSlot[] = [];
    for (const slot of this.#slots.values()) {
      const { keys, unindexedFromMs } = slot.index;
      if (keys.firstMs <= nowMs) due.push(slot);
      if (this.#isScanning || slot.expectsTable) continue;
      if (unindexedFromMs <= nowMs) unindexed.push(slot);
      else if (Math.min(keys.firstMs, unindexedFromMs) === NEVER) this.#removeFlag(slot);
    }
    const work = due.flatMap((slot) => {
      return Array.from(slot.index.keys.takeDead(nowMs), (key) => ({ slot, key }));
    });
    if (unindexed.length > 0) void this.#scanAll(unindexed);
    await fanOut(work, WORKERS_MAX, ({ slot, key }) => this.#visit(slot, key));
    engine.memory.setUsage('expiring-hashes', this.#memory.bytes);
  }

  #removeFlag(slot: FlaggedSlot): void {
    const { engine } = this.#context;
    // A repair may make further keys readable.
    if (engine.condition().isDamaged) return;
    try {
      engine.write([{ ...flagKey(slot), kind: 'removal', growth: -1 }], 0, 'drop');
    } catch (error) {
      // The next check tries again.
      if (error instanceof KvorumError) return;
      throw error;
    }
    slot.index.keys.clear();
    this.#slots.delete(toSlotIndex(slot));
  }

  /** Expires the fields of a key that has left the index, and puts it back if it needs that. */
  async #visit(slot: FlaggedSlot, key: Buffer): Promise<void> {
    const { engine, log, view } = this.#context;
    if (this.#submit === undefined) return;
    const at = { keyspace: slot.keyspace, slot: slot.slot, key };
    const { writes } = slot;
    try {
      const stored = await engine.get(at);
      const dueMs = stored === undefined ? NEVER : this.#dueMsOf(decodeObject(stored.value));
      if (dueMs === NEVER) return;
      const nowMs = view.wallMs();
      // The entry replaces that of a write during the read, whose time may be earlier.
      if (dueMs > nowMs) return this.#add(slot, key, slot.writes === writes ? dueMs : nowMs);
      // noteHead() lists the key again when the leader's write arrives.
      if (await this.#expire(at, dueMs)) return;
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      log.debug('fields not expired', { slot: slot.slot, why: error.message });
    }
    this.#add(slot, key, view.wallMs() + RETRY_MS);
  }

  /** Returns whether the leader has written the key. */
  async #expire(at: KeyAt, dueMs: number): Promise<boolean> {
    const { view } = this.#context;
    const { key, keyspace, slot } = at;
    const submit = this.#submit;
    const configured = view.keyspace(keyspace, slot);
    // A time of 0 stands for fields that have expired already, and only wait to be freed.
    const isOverdue = dueMs !== 0 && dueMs + RETRY_MS <= view.wallMs();
    const isFirst = view.firstLivePrimary(configured, slot) === view.self;
    const isCurrent =
      view.primaries(configured, slot).includes(view.self) && !view.rejectsWrites(view.self);
    if (submit === undefined || !(isFirst || (isOverdue && isCurrent))) return false;
    const command = { kind: 'pages', slot, task: { kind: 'expire', key } } as const;
    const [result] = await submit(keyspace, command);
    return FIELD_EXPIRIES[result as number] !== 'unchanged';
  }

  async #scanAll(slots: readonly FlaggedSlot[]): Promise<void> {
    const { log, view } = this.#context;
    this.#isScanning = true;
    for (const slot of slots) {
      if (this.#submit === undefined) break;
      try {
        await this.#scan(slot);
      } catch (error) {
        if (!(error instanceof KvorumError)) throw error;
        log.debug('fields not expired', { slot: slot.slot, why: error.message });
        slot.index.unindexedFromMs = view.wallMs() + RETRY_MS;
      }
    }
    this.#isScanning = false;
  }

  async #scan(slot: FlaggedSlot): Promise<void> {
    const nowMs = this.#context.view.wallMs();
    const wanted = { marks: EXPIRING_FIELDS_MARK };
    slot.schedule ??= new ExpirySchedule(this.#context, slot, wanted);
    const { schedule } = slot;
    let { writes } = slot;
    await schedule.readDue(nowMs, (entries) => {
      for (const { key, value } of entries) {
        const dueMs = this.#dueMsOf(decodeObject(value));
        if (dueMs === NEVER) continue;
        // An entry would replace that of a write during the read, whose time may be earlier.
        if (dueMs > nowMs && slot.writes !== writes) this.#leaveToScan(slot, key, dueMs);
        else this.#add(slot, key, dueMs);
      }
      writes = slot.writes;
    });
    if (slot.schedule === schedule) slot.index.unindexedFromMs = schedule.nextMs;
  }
}

function flagKey({ keyspace, slot }: SlotAt): RecordKey {
  return { keyspace: PURGE_KEYSPACE, slot, key: Buffer.of(FLAG, keyspace) };
}

function flagPut(at: SlotAt): RecordPut {
  return { ...flagKey(at), kind: 'put', value: NO_BYTES, growth: 1 };
}
