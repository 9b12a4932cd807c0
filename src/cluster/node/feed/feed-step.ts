// One step of the change feed: it lists changed keys, reads them, and advances the cursor.
//
//   list ──► is the copy void? ──no──► read and emit ──► next cursor
//                  └─ yes: list all keys, emit a reset ──┘
//
// A step that fails changes no cursor. Its events are valid states, and will be sent again.

import { assert } from '../../../base/assert.ts';
import { descends } from '../../../dynamo/causality/version-vector.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { majority } from '../../../dynamo/protocol/consistency-level.ts';
import type { DiskState } from '../../../dynamo/protocol/disk-state.ts';
import { findKeyspace } from '../../../dynamo/protocol/keyspace.ts';
import type { ChunkValue } from '../../../dynamo/protocol/messages/collection-chunks.ts';
import type {
  ListedChanges,
  ScanPosition,
} from '../../../dynamo/protocol/messages/feed-messages.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { mayHaveLostHistory } from '../../topology/disk-histories.ts';
import { findRecord } from '../../topology/keyspace-records.ts';
import {
  type ChangedKey,
  type ChangeListing,
  type ListedPrefixes,
  listChanges,
  START,
} from './change-listing.ts';
import { CollectionPace } from './collection-pace.ts';
import { cursorExpired } from './consumers.ts';
import {
  type Cursor,
  type Membership,
  type Pass,
  type Positions,
  withFinishedPass,
} from './cursor.ts';
import type { Cut, CutFinder } from './cut-finder.ts';
import type { FeedContext } from './feed-context.ts';
import { type KeyEvent, KeyEvents, type ValueSelection } from './key-events.ts';
import { Participants } from './participants.ts';
import type { Patience } from './patience.ts';

/** Each member lists at most this many keys in a step. */
const LISTED_KEYS_MAX = 1_000;
/** A step takes no further key once its events have this size. */
const STEP_BYTES = 4 * 1024 * 1024;
/** The keys of the first read of a step. Their values may be large, so later reads adapt. */
const FIRST_READ_KEYS = 256;
/** A cut across groups needs the samples of two earlier rounds, which an idle reader lacks. */
const SAMPLING_ROUNDS_MAX = 3;

export type ResetReason = 'start' | 'flush' | 'swap' | 'data-loss';
export type StepEvent = KeyEvent | { readonly kind: 'reset'; readonly reason: ResetReason };

/** What a consumer wants to see. */
export interface Selection extends ValueSelection, ListedPrefixes {
  readonly database: number;
  /** The patience of the current pass, if the selection is urgent. */
  readonly patience?: Patience;
  /** Lets a pass of an urgent selection read all its keys at one cut. */
  readonly cuts?: CutFinder;
  /** Whether a client gets the cursor. */
  readonly showsCursor?: boolean;
  mayRead(key: Buffer): boolean;
  /**
   * Whether the reader will fail at this value. A step ends before such a changed key, unless that
   * is its first, so that the reader can report the failure before it has sent anything else.
   */
  isRefused?(key: Buffer, newest: ChunkValue): boolean;
}

export interface KeysAtCut {
  readonly keys: readonly Buffer[];
  /** Undefined for the latest states. */
  readonly cut: Cut | undefined;
}

export class FeedStep {
  /** After run() or skipToNow() has ended, the cursor for the next step. */
  cursor: Cursor;
  readonly #participants: Participants;
  readonly #selection: Selection;
  readonly #beganMs: number;
  readonly #isSwapped: boolean;
  /** The topology may change while the events are sent. Only the next step judges that change. */
  readonly #membership: Membership;

  /** Throws NO_SUCH_KEYSPACE. */
  constructor(context: FeedContext, selection: Selection, cursor: Cursor) {
    const { definitions, served } = context.map.topology;
    const keyspace = findKeyspace(served, String(selection.database)).number;
    const definedIn = findRecord(definitions, keyspace)?.since ?? 0;
    const { isUrgent, patience } = selection;
    const options = { isUrgent, patience, pass: cursor.pass };
    this.#participants = new Participants(context, keyspace, options);
    this.#selection = selection;
    this.#beganMs = Math.floor(context.view.wallMs());
    this.#isSwapped = keyspace !== cursor.keyspace || definedIn !== cursor.definedIn;
    const { epoch, members, present } = context.map;
    const lostMembers = members.flatMap(({ membership }, member) =>
      membership === 'lost' ? [member] : [],
    );
    this.#membership = { epoch, present, lostMembers };
    this.cursor = { ...cursor, keyspace, definedIn };
  }

  get hasStragglers(): boolean {
    return this.#participants.stragglers.size > 0;
  }

  /** Moves a new cursor past all existing keys. Rejects like run(). */
  async skipToNow(): Promise<void> {
    const listing = await this.#listFromScratch(0);
    this.#finishPass(this.#beginPass(listing, false));
  }

  /** Rejects with CURSOR_EXPIRED, CUT_EXPIRED, NO_ANSWER, or the error of a leader. */
  async *run(isStart: boolean): AsyncGenerator<StepEvent> {
    const { listing, reason } = await this.#listOrReset(isStart);
    const { cuts } = this.#selection;
    if (reason !== undefined || hasListedChanges(listing)) cuts?.noteChange();
    if (reason !== undefined || cuts?.cut === undefined) cuts?.abandon();
    this.#participants.cut = cuts?.cut;
    if (reason !== undefined) yield { kind: 'reset', reason };
    const pass = this.cursor.pass ?? this.#beginPass(listing, reason !== undefined);
    const { mayRead, isRefused, showsCursor } = this.#selection;
    const pace = new CollectionPace(this.cursor.paced, this.#beganMs);
    const options = { hasDeletes: !pass.isCopy, isBulk: pass.isCopy, pace };
    const createEvents = () => new KeyEvents(this.#participants, this.#selection, options);
    const stop = yield* emit(
      createEvents(),
      listing.keys.filter(({ key }) => mayRead(key)),
      isRefused,
    );
    for (const key of pace.listDue()) if (!mayRead(key)) pace.forget(key);
    const due = pace.listDue().map(toChangedKey);
    yield* emit(createEvents(), due);

    const positions = this.#limitPositions(pass.positions);
    const end = showsCursor ? findVisibleEnd(listing, pass.next, mayRead) : listing.next;
    const next = stop === undefined ? end : { slot: stop.slot, after: stop.key };
    this.cursor = { ...this.cursor, paced: pace.list() };
    if (next === undefined) return this.#finishPass({ ...pass, positions });
    // Members with later slots would otherwise list the same keys in vain for each step.
    const slotsAhead = 2 * (next.slot - pass.next.slot);
    this.cursor = { ...this.cursor, pass: { ...pass, positions, next, slotsAhead } };
  }

  async #listOrReset(isStart: boolean): Promise<{ listing: ChangeListing; reason?: ResetReason }> {
    const reset = async (reason: ResetReason) => ({
      reason,
      listing: await this.#listFromScratch(LISTED_KEYS_MAX),
    });
    if (isStart) return await reset('start');
    if (this.#isSwapped) return await reset('swap');
    const { cuts } = this.#selection;
    const choosesCut = cuts?.isWanted === true && this.cursor.pass === undefined;
    const listing = await (choosesCut ? this.#listAndChooseCut(cuts) : this.#list(LISTED_KEYS_MAX));
    if (this.cursor.atMs < releasedMsOf(listing)) {
      throw cursorExpired('its consumer has acknowledged a later cursor');
    }
    if (!descends(this.cursor.flushed, listing.flushed)) return await reset('flush');
    if (this.#mayHaveLostData(listing)) return await reset('data-loss');
    return { listing };
  }

  #list(count: number, sampling?: CutFinder): Promise<ChangeListing> {
    const { prefix, prefixes } = this.#selection;
    return listChanges(this.#participants, this.cursor, { prefix, prefixes, count, sampling });
  }

  async #listAndChooseCut(cuts: CutFinder): Promise<ChangeListing> {
    const { map } = this.#participants.context;
    const hasOneGroup = map.memberCount <= map.keyspace(this.cursor.keyspace).n;
    const base = this.cursor;
    if (cuts.mayKeepCut) {
      const listing = await this.#list(LISTED_KEYS_MAX);
      if (!hasListedChanges(listing)) {
        cuts.keepCut(base);
        return listing;
      }
    }
    for (let round = 1; ; round++) {
      const listing = await this.#list(LISTED_KEYS_MAX, cuts);
      const hasChanges = hasListedChanges(listing);
      const needsTransactions = hasChanges && !hasOneGroup;
      cuts.takeRound({ logs: listing.logs, base, hasChanges, needsTransactions });
      if (cuts.cut !== undefined || round === SAMPLING_ROUNDS_MAX) return listing;
    }
  }

  /** A member's position passes only the changes that the pass has read from that member. */
  #limitPositions(positions: Positions): Positions {
    const participants = this.#participants;
    const limited = new Map<MemberIndex, DiskState>();
    for (const [member, { run, sequence }] of positions) {
      if (!participants.hasKeptUp(member)) continue;
      const omitted = participants.omittedSequences.get(member) ?? Number.POSITIVE_INFINITY;
      limited.set(member, { run, sequence: Math.min(sequence, omitted - 1) });
    }
    return limited;
  }

  async #listFromScratch(count: number): Promise<ChangeListing> {
    const flushed = this.#isSwapped ? [] : this.cursor.flushed;
    this.cursor = {
      ...this.cursor,
      flushed,
      positions: new Map(),
      lostMembers: this.#membership.lostMembers,
      epoch: this.#membership.epoch,
      pass: undefined,
      paced: [],
      awaitsCollections: false,
    };
    const listing = await this.#list(count);
    const atMs = Math.max(this.cursor.atMs + 1, this.#beganMs, releasedMsOf(listing));
    this.cursor = { ...this.cursor, atMs, flushed: listing.flushed };
    return listing;
  }

  /** A delivered state was on a majority, so it survives the loss of fewer hosts. */
  #mayHaveLostData({ replies }: ChangeListing): boolean {
    const { map } = this.#participants.context;
    const { keyspace, lostMembers } = this.cursor;
    const lost = [
      ...map.members.keys().filter((member) => this.#mayHaveLostDisk(member, replies.get(member))),
      ...this.#membership.lostMembers.filter((member) => !lostMembers.includes(member)),
    ];
    const hosts = new Set(lost.map((member) => map.members[member]?.host));
    return hosts.size >= majority(map.keyspace(keyspace).n);
  }

  #mayHaveLostDisk(member: MemberIndex, reply: ListedChanges | undefined): boolean {
    const { topology } = this.#participants.context.map;
    const { epoch, pass, positions } = this.cursor;
    const { historyLostIn = 0, historyStart, membership } = topology.members[member]!;
    const position = (pass?.isCopy ? pass.positions : positions).get(member);
    if (position === undefined) {
      if (historyLostIn > epoch) return true;
      return reply !== undefined && mayHaveLostHistory(topology, member, reply.historyStart);
    }
    if (membership !== 'gone' || historyStart === undefined) return reply?.hasLostDisk === true;
    return position.run < historyStart.run || position.sequence < historyStart.sequence;
  }

  #beginPass({ replies }: ChangeListing, isCopy: boolean): Pass {
    const positions = new Map(Array.from(replies, ([member, { state }]) => [member, state]));
    return { beganMs: this.#beganMs, isCopy, positions, next: START, slotsAhead: 0 };
  }

  #finishPass(pass: Pass): void {
    this.cursor = withFinishedPass(this.cursor, pass, this.#membership);
  }
}

/** Yields one `key` event for each key, in order. The selection must be urgent. */
export async function* readStates(
  context: FeedContext,
  selection: Selection,
  { keys, cut }: KeysAtCut,
): AsyncGenerator<KeyEvent> {
  assert(selection.isUrgent === true, 'no collection of the selection pauses');
  const { number } = findKeyspace(context.map.topology.served, String(selection.database));
  const participants = new Participants(context, number, { isUrgent: true });
  participants.cut = cut;
  const options = { hasDeletes: true, isBulk: false, pace: new CollectionPace([], 0) };
  for (let unread = keys.map(toChangedKey); unread.length > 0;) {
    const stop = yield* emit(new KeyEvents(participants, selection, options), unread);
    unread = stop === undefined ? [] : unread.slice(unread.indexOf(stop) + 1);
  }
}

/** Yields the events of the keys. Returns the last key if the step ends before their end. */
async function* emit(
  events: KeyEvents,
  keys: readonly ChangedKey[],
  isRefused?: Selection['isRefused'],
): AsyncGenerator<KeyEvent, ChangedKey | undefined> {
  // On a busy node, each further round trip would keep the clients of an urgent reader waiting.
  const firstCount = events.participants.mayHurry ? LISTED_KEYS_MAX : FIRST_READ_KEYS;
  for (let done = 0, count = firstCount; done < keys.length;) {
    const states = await events.readStates(keys.slice(done, done + count));
    for (const index of states.keys()) {
      for await (const event of events.of(states, index)) {
        const newest = event.kind === 'key' ? event.values[0] : undefined;
        const { key } = keys[done] as ChangedKey;
        if (done > 0 && newest !== undefined && isRefused?.(key, newest)) return keys[done - 1];
        yield event;
      }
      if (events.bytes >= STEP_BYTES) return keys[done];
      done += 1;
    }
    count = Math.min(2 * states.length, LISTED_KEYS_MAX);
  }
  return undefined;
}

/**
 * Returns the end of a listing. A cursor shows the key of its position, so the end moves back over
 * the keys that the consumer may not read, unless the pass would then not advance.
 */
function findVisibleEnd(
  { keys, next }: ChangeListing,
  from: ScanPosition,
  mayRead: Selection['mayRead'],
): ScanPosition | undefined {
  if (next?.after === undefined || mayRead(next.after)) return next;
  const after = keys.findLast(({ slot, key }) => slot === next.slot && mayRead(key))?.key;
  return after !== undefined || next.slot > from.slot ? { slot: next.slot, after } : next;
}

function hasListedChanges({ keys, next }: ChangeListing): boolean {
  return keys.length > 0 || next !== undefined;
}

function toChangedKey(key: Buffer): ChangedKey {
  return { slot: slotOf(key), key, reporters: [] };
}

function releasedMsOf({ replies }: ChangeListing): number {
  return Math.max(...replies.values().map(({ releasedMs }) => releasedMs));
}
