// Copies whole slots from other nodes: for a node that lost its disk, and for one that gets slots
// which others have had so far. A comparison asks for each key alone, which takes several times as
// long. It follows in any case, and finds what was written meanwhile and what is missing still. So
// nothing depends on whether a copy succeeded.
//
// While the nodes serve clients, this asks for little at a time and rests most of the time. It asks
// for nothing while this node refuses requests of clients, and for at most so many bytes a second
// as the operator allows.

import { hasCode } from '../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import { SlotSet, type SlotSpan } from '../../base/slot-set.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { BatchItems, ItemReader } from '../../protocol/batch-items.ts';
import { answerOf } from '../../protocol/cluster-view.ts';
import type { CopiesReply, CopyRequest } from '../../protocol/messages.ts';
import { KeySpan, type ScanRange } from '../../storage/engine.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { PlainCopies } from '../replica/plain-copies.ts';
import { PacedWindow } from './paced-window.ts';

/** Size of an answer, apart from its last object. */
const ANSWER_BYTES = 1024 * 1024;
/** Entries that are read from the engine at once, which takes a fraction of a millisecond. */
const SCAN_ENTRIES = 64;
/** After this time other work gets its turn, in milliseconds. */
const STEP_MS = 0.5;

/** Answers in flight. Each keeps the node that reads it and the one that writes it busy. */
const IN_FLIGHT = { atStart: 1, max: 2 };
/** A slower answer is taken as a sign of load. */
const SLOW_MS = 50;
/**
 * While the cluster has clients, this rests so many times as long as it has written: less if the
 * slots lack a copy until it is done.
 */
const REST_FOR_CLIENTS = { usual: 3, urgent: 1 };
/** Pause after a refusal, and while this node refuses requests of clients. */
const REST_MS = 500;
/** Refusals in a row after which the rest is left to the comparison. */
const REFUSALS_MAX = 20;
/** Time limit of an answer, as a multiple of that of a request: it may have to read the disk. */
const PATIENCE = 3;

/** About as many keys are asked for at once: some milliseconds of work for each side. */
const KEYS_TOGETHER = 1_024;

/** Consecutive slots of one keyspace, to be copied from one node. */
interface Order {
  readonly keyspace: KeyspaceNumber;
  readonly member: MemberIndex;
  readonly fromSlot: Slot;
  /** Inclusive. */
  readonly toSlot: Slot;
  /** The slot of the last key that was copied. */
  lastSlot?: Slot;
}

export class SlotCopier {
  readonly counters = { slots: 0, keys: 0 };
  readonly #context: ReplicationContext;
  readonly #bytesPerSecond: number;
  readonly #copies: PlainCopies;
  readonly #window = new PacedWindow(IN_FLIGHT);
  /** Monotonic time from which on the next answer may be asked for. */
  #nextMs = 0;
  #isClosed = false;

  constructor(context: ReplicationContext, bytesPerSecond = Number.POSITIVE_INFINITY) {
    this.#context = context;
    this.#bytesPerSecond = bytesPerSecond;
    this.#copies = new PlainCopies(context, context.replica);
  }

  close(): void {
    this.#isClosed = true;
    this.#window.close();
  }

  /** Copies the slots that this node is rebuilding and has less than half of. Never rejects. */
  async run(): Promise<void> {
    const sources = this.#context.keyspaces.flatMap(({ number }) => {
      return [...this.#slotsBySource(number)].map(([member, slots]) => {
        return this.#ordersFor(number, member, slots);
      });
    });
    const orders = await Promise.all(sources);
    // In turns, so that all other nodes are asked and none of them is asked for everything at once.
    const most = Math.max(0, ...orders.map((each) => each.length));
    for (let turn = 0; turn < most; turn++) {
      for (const each of orders) {
        const order = each[turn];
        if (order === undefined || !this.#isWanted(order)) continue;
        await this.#window.begin(() => this.#copy(order));
      }
    }
    await this.#window.drained();
  }

  /** The slots that are being rebuilt, by the member from which they are to be copied. */
  #slotsBySource(number: KeyspaceNumber): Map<MemberIndex, SlotSet> {
    const { peers, rebuild, view } = this.#context;
    const isAble = (member: MemberIndex) => {
      return (
        member !== view.self && view.isAlive(member) && peers.supports(member, 'decrees') === true
      );
    };
    const sources = new Map<MemberIndex, SlotSet>();
    let left = rebuild.slotsIn(number);
    if (left.size === 0) return sources;
    const able = Array.from({ length: view.memberCount }, (_, member) => member).filter(isAble);
    const served = able.map((member) => {
      return view.slotsWhere((slot) => {
        return view.primaries(view.keyspace(number, slot), slot).includes(member);
      });
    });
    // Each takes an equal share if it can. Then anybody takes what is left.
    for (const share of [Math.ceil(left.size / able.length), left.size]) {
      for (const [at, member] of able.entries()) {
        const slots = left.intersection(served[at] as SlotSet).first(share);
        if (slots.size > 0) sources.set(member, slots.union(sources.get(member) ?? SlotSet.NONE));
        left = left.without(slots);
      }
    }
    return sources;
  }

  /** What to ask the member for; nothing if this node has at least half as many keys. */
  async #ordersFor(
    keyspace: KeyspaceNumber,
    member: MemberIndex,
    slots: SlotSet,
  ): Promise<Order[]> {
    const { engine, peers, requestMs } = this.#context;
    const request = { kind: 'count-keys', keyspace, slots: slots.toBits() } as const;
    const answer = await answerOf(peers, member, request, requestMs);
    if (answer.kind !== 'count' || answer.count === 0) return [];
    const keysEach = answer.count / slots.size;
    const slotsEach = Math.max(1, Math.floor(KEYS_TOGETHER / keysEach));
    return piecesOf(slots, slotsEach).flatMap(({ fromSlot, toSlot }) => {
      let own = 0;
      for (let slot = fromSlot; slot <= toSlot; slot++) own += engine.countOf(keyspace, slot);
      const isFilled = own >= (keysEach * (toSlot - fromSlot + 1)) / 2;
      return isFilled ? [] : [{ keyspace, member, fromSlot, toSlot }];
    });
  }

  /**
   * Whether all slots are still being rebuilt. A slot that this node has to give up meanwhile is
   * dropped, and must stay empty afterwards.
   */
  #isWanted({ keyspace, member, fromSlot, toSlot }: Order): boolean {
    const { rebuild, view } = this.#context;
    if (this.#isClosed || !view.isAlive(member)) return false;
    return rebuild.slotsIn(keyspace).within({ fromSlot, toSlot }).size === toSlot + 1 - fromSlot;
  }

  /** Never rejects. */
  async #copy(order: Order): Promise<void> {
    const { clock, peers, requestMs, view } = this.#context;
    const { keyspace, member, fromSlot, toSlot } = order;
    const request = { kind: 'copy-slots', keyspace, toSlot } as const;
    let from: CopiesReply['next'] = { slot: fromSlot, after: undefined };
    let refusals = 0;
    while (from !== undefined && refusals < REFUSALS_MAX) {
      await this.#rest();
      if (!this.#isWanted(order)) return;
      const askedMs = clock.monotonicMs();
      const answer = await answerOf(peers, member, { ...request, from }, PATIENCE * requestMs);
      const heardMs = clock.monotonicMs();
      const isFast = heardMs - askedMs < SLOW_MS;
      const kept = answer.kind === 'copies' ? await this.#keep(answer, order) : 'not';
      const hasClients = view.hasClients();
      this.#window.adapt(kept === 'all' && isFast && !hasClients);
      const isRefused = answer.kind === 'refused' && answer.code === 'OVERLOADED';
      if (answer.kind === 'copies' && kept === 'all') {
        refusals = 0;
        from = answer.next;
        // The slower the disk is, the longer. This node was free while the other one read, and that
        // one is free until the next request.
        const writtenMs = clock.monotonicMs() - heardMs;
        const rest = hasClients ? REST_FOR_CLIENTS[this.#isUrgent(order) ? 'urgent' : 'usual'] : 0;
        this.#delay(rest * writtenMs, answer.items.length);
      } else if (isRefused || kept === 'later') {
        refusals += 1;
        this.#delay(REST_MS, 0);
      } else return;
    }
  }

  /** Whether a primary of the slots is down, or is this node, which lacks them. */
  #isUrgent({ keyspace, fromSlot }: Order): boolean {
    const { view } = this.#context;
    const primaries = view.primaries(view.keyspace(keyspace, fromSlot), fromSlot);
    return primaries.some((member) => member === view.self || !view.isAlive(member));
  }

  /** Puts the next request off. */
  #delay(ms: number, bytes: number): void {
    const nowMs = this.#context.clock.monotonicMs();
    const paidMs = Math.max(nowMs, this.#nextMs) + (1_000 * bytes) / this.#bytesPerSecond;
    this.#nextMs = Math.max(paidMs, nowMs + ms);
  }

  async #rest(): Promise<void> {
    const { admission, clock } = this.#context;
    while (!this.#isClosed) {
      const leftMs = admission.isBusy ? REST_MS : this.#nextMs - clock.monotonicMs();
      if (leftMs <= 0) return;
      await new Promise<void>((resolve) => clock.after(Math.min(leftMs, REST_MS), resolve));
    }
  }

  /** Merges the objects into the copies of this node. `later`: the engine is behind with work. */
  async #keep({ items }: CopiesReply, order: Order): Promise<'all' | 'later' | 'not'> {
    const { clock, engine } = this.#context;
    const reader = new ItemReader(order.keyspace, items);
    const unusual: Promise<unknown>[] = [];
    let last = 0;
    let steppedMs = clock.monotonicMs();
    try {
      while (reader.next()) {
        if (order.lastSlot !== reader.key.slot) this.counters.slots += 1;
        order.lastSlot = reader.key.slot;
        const sequence = this.#copies.merge(reader.key, reader.value);
        if (sequence > 0) last = sequence;
        else {
          const merging = this.#merge(reader);
          // It is awaited in a later tick. Until then a refusal must not count as unhandled.
          merging.catch(() => undefined);
          unusual.push(merging);
        }
        const isFull = unusual.length >= SCAN_ENTRIES;
        if (isFull) await Promise.all(unusual.splice(0));
        if (!isFull && clock.monotonicMs() - steppedMs < STEP_MS) continue;
        await new Promise<void>((resolve) => clock.atTurnEnd(resolve));
        if (!this.#isWanted(order)) return 'not';
        steppedMs = clock.monotonicMs();
      }
      await Promise.all(unusual);
      // This also keeps the copier from being faster than the disk.
      await engine.whenDurable(last);
    } catch (error) {
      // Requests of clients meet the same failure of the disk, and report it.
      return hasCode(error, 'OVERLOADED') ? 'later' : 'not';
    }
    this.counters.keys += reader.index + 1;
    return 'all';
  }

  /** Merges an object that is not plain, or of which another version is here. */
  async #merge({ key, value }: ItemReader): Promise<void> {
    const { replica, view } = this.#context;
    const { keyspace, slot } = key;
    const at = { keyspace, slot, key: Buffer.from(key.view()) };
    await replica.merge(view.keyspace(keyspace, slot), at, Buffer.from(value.view()));
  }
}

/** Splits slots into spans of at most `slotsMax`. */
function piecesOf(slots: SlotSet, slotsMax: number): SlotSpan[] {
  const pieces: SlotSpan[] = [];
  for (const span of slots.spans()) {
    for (let from: number = span.fromSlot; from <= span.toSlot; from += slotsMax) {
      const toSlot = Math.min(from + slotsMax - 1, span.toSlot) as Slot;
      pieces.push({ fromSlot: from as Slot, toSlot });
    }
  }
  return pieces;
}

/** Answers `copy-slots`. Rejects as Engine.scan. */
export async function copiesFor(
  { clock, engine, view }: ReplicationContext,
  { keyspace, from, toSlot }: CopyRequest,
): Promise<CopiesReply> {
  const items = new BatchItems();
  const key = new KeySpan();
  const { slot: fromSlot, after } = from;
  let range: ScanRange | undefined = { keyspace, fromSlot, toSlot, ...(after && { after }) };
  let last = 0;
  let steppedMs = clock.monotonicMs();
  while (range !== undefined && items.length < ANSWER_BYTES) {
    const limits = { entriesMax: SCAN_ENTRIES, bytesMax: ANSWER_BYTES - items.length };
    const page = await engine.scan(range, limits);
    for (const entry of page.entries) {
      const { length } = entry.value;
      const at = items.begin(key.of(entry), length);
      entry.value.copy(items.buffer, at);
      items.end(at, at + length);
      last = Math.max(last, entry.sequence);
    }
    range = page.next;
    if (clock.monotonicMs() - steppedMs < STEP_MS) continue;
    await new Promise<void>((resolve) => clock.atTurnEnd(resolve));
    steppedMs = clock.monotonicMs();
  }
  if (view.keyspace(keyspace).durability === 'fsync') await engine.whenDurable(last);
  const next = range && { slot: range.fromSlot, after: range.after };
  return { kind: 'copies', items: items.view(), next };
}
