// Fetches the slots that this node is rebuilding as tables, after it has gained them or lost its
// disk. It divides the slots among their primaries, and their ranges into parts of about one table.
//
// A comparison with every primary follows (repair/anti-entropy.ts), and only that completes a slot.
// It fetches single keys: the writes that this node has missed, ranges that are too small for a
// table, and everything if no transfer succeeds. So no guarantee depends on this file.
//
// The nodes of a new data center fetch each slot across the link only once (first-copies.ts).
//
// Tables and single keys both wait while this node has no room for them (see TransferRoom).
//
// No progress is stored. After a restart, this node recognizes the parts that it has by their size.

import { hasCode, KvorumError } from '../../../base/errors.ts';
import { sleep } from '../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import {
  type RangeSize,
  rangeAfterPart,
  type TransferRange,
} from '../../../parts/storage/table-transfer.ts';
import { PacedWindow } from '../../admission/paced-window.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { callPeer } from '../../protocol/peers.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { divideFirstCopy } from './first-copies.ts';
import { type FetchObserver, TableFetcher } from './table-fetcher.ts';
import { TABLES_PER_RECEIVER } from './table-sender.ts';
import { TransferMeter } from './transfer-meter.ts';

export interface TransferOptions {
  /** A range with fewer entries is left to the comparison, unless they are large. */
  readonly transferEntriesMin?: number | undefined;
}

export interface TableProgress {
  /** The slots whose tables are being fetched, or have been fetched. */
  readonly surveyed: ReadonlyMap<KeyspaceNumber, SlotSet>;
  /** An estimate of what is still to come in those slots. */
  readonly bytesLeft: number;
  /** What has arrived of the tables that have not been added yet. */
  readonly bytesArrived: number;
}

const ENTRIES_MIN = 500;
const BYTES_PER_ENTRY = 512;
/**
 * A part is left to the comparison if this node has these shares of it. The sender's figures
 * include replaced versions and uncompressed tables, so a complete copy may seem much smaller.
 */
const PRESENT_SHARE = { entries: 1 / 3, bytes: 1 / 6 };
/** The pause after a round that has failed. It doubles until a table is added. */
const RETRY_MS = { first: 250, last: 8_000 };
/** The interval at which a node asks whether a neighbour has fetched its share of a first copy. */
const NEIGHBOUR_POLL_MS = 250;
/** The error codes with which a retry would fail again. */
const LASTING_ERRORS = ['CORRUPTION', 'NO_SUCH_KEYSPACE'] as const;
/** These errors last too, if the sender has announced that it rejects writes. */
const DISK_ERRORS = ['DISK_FULL', 'IO_ERROR', 'LOG_POISONED'] as const;

/** The slots of a keyspace that one member is to send. */
interface Assignment {
  readonly keyspace: KeyspaceNumber;
  readonly member: MemberIndex;
  readonly slots: SlotSet;
  /** Whether the slots are new to this data center, so that single keys would cross many times. */
  readonly isFirstCopy: boolean;
  /** Whether the member is no primary, but fetches the slots for its data center. */
  readonly isNeighbour: boolean;
}

/** Maps each member to the slots that it need not send, or cannot send. */
type Exclusions = Map<MemberIndex | 'all', SlotSet>;

export class SlotTransfer {
  /** What this node has received since its start. */
  readonly counters = { slots: 0, keys: 0, bytes: 0, tables: 0 };
  readonly #context: ReplicationContext;
  readonly #entriesMin: number;
  readonly #window = new PacedWindow({ atStart: TABLES_PER_RECEIVER, max: TABLES_PER_RECEIVER });
  readonly #exclusions = new Map<KeyspaceNumber, Exclusions>();
  readonly #meters = new Map<Assignment, TransferMeter>();
  #round = 0;
  /** The latest epoch that all nodes with slots are known to have adopted. */
  #settledEpoch = 0;

  constructor(context: ReplicationContext, options: TransferOptions = {}) {
    this.#context = context;
    this.#entriesMin = options.transferEntriesMin ?? ENTRIES_MIN;
  }

  get progress(): TableProgress {
    const meters = [...this.#meters.values()];
    const surveyed = new Map<KeyspaceNumber, SlotSet>();
    for (const [keyspace, exclusions] of this.#exclusions) {
      surveyed.set(keyspace, exclusions.get('all') ?? SlotSet.NONE);
    }
    for (const { keyspace, slots } of this.#meters.keys()) {
      surveyed.set(keyspace, slots.union(surveyed.get(keyspace) ?? SlotSet.NONE));
    }
    return {
      surveyed,
      bytesLeft: sumOf(meters, ({ bytesLeft }) => bytesLeft),
      bytesArrived: sumOf(meters, ({ bytesArrived }) => bytesArrived),
    };
  }

  close(): void {
    this.#window.close();
  }

  /** Call this when all nodes that hold slots have adopted the topology. */
  settle(): void {
    this.#settledEpoch = this.#context.view.epoch;
  }

  /**
   * Whether the tables of a first copy have yet to arrive for any of these slots. Slots that no
   * primary can send as tables do not count, because their comparison waits for the neighbours.
   */
  isAwaitingFirstCopy(keyspace: KeyspaceNumber, slots: SlotSet): boolean {
    const { rebuild, view } = this.#context;
    const exclusions: Exclusions = this.#exclusions.get(keyspace) ?? new Map();
    const fetched = exclusions.get('all') ?? SlotSet.NONE;
    const open = slots.intersection(rebuild.slotsIn(keyspace)).without(fetched);
    if (open.size === 0) return false;
    const shares = [...divideFirstCopy(view, keyspace).values()];
    const due = shares.reduce((all, share) => all.union(share), SlotSet.NONE).intersection(open);
    for (let member = 0; member < view.memberCount && due.size > 0; member++) {
      const offered = this.#findOffered(keyspace, member, exclusions);
      if (view.isPresent(member) && offered.intersection(due).size > 0) return true;
    }
    return false;
  }

  /**
   * Resolves when no live member has slots left to send, this node has no room, or many rounds in a
   * row have failed.
   */
  async run(): Promise<void> {
    const { clock, log, transferRoom, view } = this.#context;
    for (let pauseMs = RETRY_MS.first; pauseMs <= RETRY_MS.last;) {
      if (this.#window.isClosed || transferRoom.isPaused) return;
      const due = view.keyspaces.flatMap(({ number }) => this.#assign(number));
      if (due.length === 0) return;
      // The neighbours wait for this node's share, so it comes first.
      const own = due.filter(({ isNeighbour }) => !isNeighbour);
      const assignments = own.length > 0 ? own : await this.#selectFetched(due);
      if (assignments.length === 0) {
        await sleep(clock, NEIGHBOUR_POLL_MS);
        continue;
      }
      const { tables } = this.counters;
      const results = await Promise.all(assignments.map((each) => this.#fetchAll(each)));
      if (this.counters.tables > tables) pauseMs = RETRY_MS.first;
      if (results.every((isDone) => isDone)) continue;
      this.#round += 1;
      await sleep(clock, pauseMs);
      pauseMs *= 2;
    }
    log.warn('tables not received', { message: 'the slots are filled key by key, which is slow' });
  }

  /** Returns the assignments whose slots the neighbours have fetched. */
  async #selectFetched(assignments: readonly Assignment[]): Promise<Assignment[]> {
    const { peers, requestMs, view } = this.#context;
    // A neighbour in an earlier epoch would not know that it has to fetch anything.
    if (this.#settledEpoch !== view.epoch) return [];
    const responses = await Promise.all(
      assignments.map((each) => callPeer(peers, each.member, toSurvey(each), requestMs)),
    );
    return assignments.filter((_, at) => responses[at]?.kind !== 'transfer-pending');
  }

  #assign(keyspace: KeyspaceNumber): Assignment[] {
    const { rebuild, view } = this.#context;
    const rebuilding = rebuild.slotsIn(keyspace);
    if (rebuilding.size === 0) {
      this.#exclusions.delete(keyspace);
      return [];
    }
    const exclusions = this.#exclusions.getOrInsert(keyspace, new Map());
    for (const [member, slots] of exclusions)
      exclusions.set(member, slots.intersection(rebuilding));
    let left = rebuilding.without(exclusions.get('all') ?? SlotSet.NONE);
    let firstCopy = SlotSet.NONE;
    const assignments: Assignment[] = [];
    for (const [member, share] of left.size === 0 ? [] : divideFirstCopy(view, keyspace)) {
      firstCopy = firstCopy.union(share);
      const slots = share.intersection(left).without(exclusions.get(member) ?? SlotSet.NONE);
      if (member === view.self || slots.size === 0) continue;
      assignments.push({ keyspace, member, slots, isFirstCopy: true, isNeighbour: true });
      left = left.without(slots);
    }
    for (const [member, slots] of this.#divideAmongPrimaries(keyspace, left, exclusions)) {
      const isFirstCopy = slots.intersection(firstCopy).size > 0;
      assignments.push({ keyspace, member, slots, isFirstCopy, isNeighbour: false });
    }
    return assignments;
  }

  /** Gives the live primaries equal shares, those in this data center first. */
  #divideAmongPrimaries(
    keyspace: KeyspaceNumber,
    wanted: SlotSet,
    exclusions: Exclusions,
  ): Map<MemberIndex, SlotSet> {
    let left = wanted;
    const assigned = new Map<MemberIndex, SlotSet>();
    for (const members of left.size === 0 ? [] : this.#listSenders()) {
      const offered = members.map((member) => {
        return { member, slots: this.#findOffered(keyspace, member, exclusions) };
      });
      const useful = offered.filter(({ slots }) => slots.intersection(left).size > 0);
      const assignToEach = (countMax: number) => {
        for (const { member, slots } of useful) {
          const taken = left.intersection(slots).first(countMax);
          if (taken.size > 0) assigned.set(member, taken.union(assigned.get(member) ?? taken));
          left = left.without(taken);
        }
      };
      const equalShare = Math.ceil(left.size / useful.length);
      assignToEach(equalShare);
      // A member that lacks some slots has not taken its whole share, which leaves a remainder.
      assignToEach(left.size);
    }
    return assigned;
  }

  /** Returns the slots of which the member is a primary, and that it may still send. */
  #findOffered(keyspace: KeyspaceNumber, member: MemberIndex, exclusions: Exclusions): SlotSet {
    const { view } = this.#context;
    const served = view.slotsWhere((slot) => {
      return view.primaries(view.keyspace(keyspace, slot), slot).includes(member);
    });
    return served.without(exclusions.get(member) ?? SlotSet.NONE);
  }

  /** Returns groups of live members, by preference. A failure changes their order. */
  #listSenders(): MemberIndex[][] {
    const { view } = this.#context;
    const live = Array.from({ length: view.memberCount }, (_, at) => {
      return (at + this.#round) % view.memberCount;
    }).filter((member) => member !== view.self && view.isAlive(member));
    const isNear = (member: MemberIndex) => {
      return view.dataCenterOf(member) === view.dataCenterOf(view.self);
    };
    const groups = [live.filter(isNear), live.filter((member) => !isNear(member))];
    // A full disk has room only for small tables, and a failing disk for none.
    return [false, true].flatMap((rejectsWrites) => {
      return groups.map((group) => group.filter((at) => view.rejectsWrites(at) === rejectsWrites));
    });
  }

  /** Resolves with false if some slots must be tried again. Rejects only because of a bug. */
  async #fetchAll(assignment: Assignment): Promise<boolean> {
    const { keyspace, member, slots } = assignment;
    const fetcher = new TableFetcher(this.#context, member, this.#observerOf(assignment));
    const errors: unknown[] = [];
    let isSenderComplete = false;
    try {
      const survey = await surveySlots(fetcher, assignment);
      isSenderComplete = assignment.isNeighbour || !survey.isRebuilding;
      this.#meters.set(assignment, new TransferMeter(survey.bytes));
      if (this.#isWorthATable({ entries: survey.keys, bytes: survey.bytes }, assignment)) {
        await this.#fetchParts(assignment, fetcher, survey.sequence, errors);
      }
    } catch (error) {
      errors.push(error);
    }
    this.#meters.delete(assignment);
    if (errors.length > 0) return this.#noteFailure(assignment, errors[0]);
    const skipped = this.#exclusions.get(keyspace)?.get(member) ?? SlotSet.NONE;
    this.#exclude(isSenderComplete ? 'all' : member, {
      ...assignment,
      slots: slots.without(skipped),
    });
    return true;
  }

  /** A failed part adds its error to `errors`, which ends the work. A damaged part is skipped. */
  async #fetchParts(
    assignment: Assignment,
    fetcher: TableFetcher,
    sequence: number,
    errors: unknown[],
  ): Promise<void> {
    const { engine } = this.#context;
    const { keyspace, slots } = assignment;
    const meter = this.#meters.get(assignment) as TransferMeter;
    const running: Promise<unknown>[] = [];
    let isFirstPart = true;
    try {
      for (const span of slots.spans()) {
        let rest: TransferRange | undefined = { keyspace, ...span };
        while (rest !== undefined && errors.length === 0) {
          const request = { kind: 'transfer-plan', range: rest, sequence } as const;
          const part = await fetcher.ask(request, 'transfer-planned');
          // The first plan has waited for the sender's flush, which compresses large values.
          if (isFirstPart) meter.surveyedBytes = (await surveySlots(fetcher, assignment)).bytes;
          isFirstPart = false;
          const { toSlot, last } = part.range;
          const range: TransferRange = { ...rest, toSlot, last: last && Buffer.from(last) };
          rest = rangeAfterPart(rest, range);
          const own = await engine.transfers.measureSinceDrop(range);
          if (!this.#isWorthATable(part, assignment) || isPresent(own, part)) {
            meter.skipPart(part.bytes);
            continue;
          }
          await this.#window.begin(() => {
            const fetching = fetcher
              .fetchPart(range, meter.beginPart(part.bytes))
              .catch((error) => {
                if (!hasCode(error, 'CORRUPTION')) errors.push(error);
                else this.#noteFailure({ ...assignment, slots: SlotSet.ofSpans([range]) }, error);
              });
            running.push(fetching);
            return fetching;
          });
        }
      }
    } finally {
      await Promise.all(running);
    }
  }

  #isWorthATable({ bytes, entries }: RangeSize, { isFirstCopy }: Assignment): boolean {
    if (isFirstCopy && entries > 0) return true;
    return entries >= this.#entriesMin || bytes >= this.#entriesMin * BYTES_PER_ENTRY;
  }

  #observerOf(assignment: Assignment): FetchObserver {
    const { counters } = this;
    const window = this.#window;
    const { syncPoints } = this.#context;
    const peerSequences = syncPoints.peerSequences();
    return {
      get isClosed() {
        return window.isClosed;
      },
      onBytes: (count) => {
        counters.bytes += count;
      },
      onAdded: ({ contents, range, sequence }) => {
        const keys = sumOf(contents.slots, ({ count }) => count);
        counters.tables += 1;
        counters.slots += contents.slots.length;
        counters.keys += keys;
        const { keyspace, member } = assignment;
        const { fromSlot, toSlot } = range;
        const sender = this.#context.view.nameOf(member);
        this.#context.log.info('table received', { member: sender, fromSlot, toSlot, keys });
        const slots = SlotSet.ofSpans([range]);
        syncPoints.noteTransferred({ keyspace, slots, sequence, peerSequences });
      },
    };
  }

  /** Returns whether the slots are left to other members or to the comparison. */
  #noteFailure(assignment: Assignment, error: unknown): boolean {
    if (!(error instanceof KvorumError)) throw error;
    const { log, view } = this.#context;
    const { member } = assignment;
    const codes = [...LASTING_ERRORS, ...(view.rejectsWrites(member) ? DISK_ERRORS : [])];
    const isLasting = codes.some((code) => hasCode(error, code));
    if (isLasting) this.#exclude(member, assignment);
    const isOrdinary = hasCode(error, 'NO_SUCH_KEYSPACE') || hasCode(error, 'CLOSED');
    const fields = { member: view.nameOf(member), why: error.message };
    log[isOrdinary ? 'debug' : 'info']('transfer interrupted', fields);
    return isLasting;
  }

  #exclude(member: MemberIndex | 'all', { keyspace, slots }: Assignment): void {
    const exclusions = this.#exclusions.get(keyspace);
    exclusions?.set(member, slots.union(exclusions.get(member) ?? SlotSet.NONE));
  }
}

function surveySlots(fetcher: TableFetcher, assignment: Assignment) {
  return fetcher.ask(toSurvey(assignment), 'transfer-surveyed');
}

function toSurvey({ keyspace, slots }: Assignment) {
  return { kind: 'transfer-survey', keyspace, slots: slots.toBits() } as const;
}

function isPresent(own: RangeSize, part: RangeSize): boolean {
  const { bytes, entries } = PRESENT_SHARE;
  return own.entries >= entries * part.entries && own.bytes >= bytes * part.bytes;
}
