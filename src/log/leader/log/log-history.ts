// The recent past of this node's logs, with which a query reads the keys of many groups at one cut
// (docs/internals/search.md#consistent-cuts).
//
//   sample()   reports the ends of the logs, and begins to record the writes of some keys
//   record()   keeps the versions that an entry is about to replace
//   openCut()  finds the version of a key that belongs to a cut
//
// Nothing is recorded for a keyspace without recent queries. A gap in the records is safe, because
// a read that needs a missing version fails.

import { ByteReader } from '../../../base/bytes.ts';
import { sleep, type Timer } from '../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { decodeObject, readContext } from '../../../dynamo/causality/object-format.ts';
import { LOG, positionIn } from '../../../dynamo/causality/position.ts';
import type { KeyAt } from '../../../dynamo/protocol/addressing.ts';
import { ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import type { TransactionId } from '../../../dynamo/protocol/messages/commit-messages.ts';
import type { LogEntry } from '../../../dynamo/protocol/messages/log-messages.ts';
import type {
  GroupCut,
  GroupPosition,
  LogSample,
} from '../../../dynamo/protocol/messages/log-samples.ts';
import { isPageSpan } from '../../../dynamo/protocol/page-keys.ts';
import { StoredSpan } from '../../../parts/storage/engine.ts';
import type { Stored } from '../../../parts/storage/engine-key.ts';
import { findOpenRecords } from '../../commit/open-records.ts';
import { lastOf } from '../../raft/log-state.ts';
import type { Group } from './group.ts';
import type { Groups } from './groups.ts';
import type { LogContext } from './log-context.ts';
import { nameOfGroup } from './log-store.ts';
import { ReplacedVersions, type Replacement, restoreVersion } from './replaced-versions.ts';
import { listKeyNames, nameOfItem, TransactionHistory } from './transaction-history.ts';

/** A keyspace is recorded for one to two such intervals after its last query. */
const REVIEW_INTERVAL_MS = 60_000;
/** The tombstone of a page is smaller than this, so no larger page is decoded. */
const TOMBSTONE_BYTES_MAX = 256;
/** A member waits for the entries of a cut for this share of the request timeout. */
const CATCH_UP_SHARE = 1 / 8;

/** Its keys and prefixes have one character for each byte. */
export interface WantedKeys {
  readonly prefixes: readonly string[];
  covers(key: string): boolean;
}

/**
 * Takes the stored copy of a key, and returns its version at the cut: undefined if the key was
 * absent, and `expired` if this node does not have that version.
 */
export type VersionFinder = (
  at: KeyAt,
  stored: Stored | undefined,
) => Stored | undefined | 'expired';

interface Recording {
  wanted: WantedKeys;
  isUsed: boolean;
  /** The entries that were applied after this sequence of the engine are all recorded. */
  gapSequence: number;
  readonly transactions: Map<Group, TransactionHistory>;
}

type Write = Pick<Replacement, 'key' | 'group' | 'transaction'>;

export class LogHistory {
  readonly #context: LogContext;
  readonly #groups: Groups;
  readonly #recordings = new Map<KeyspaceNumber, Recording>();
  readonly #versions: ReplacedVersions;
  readonly #found = new StoredSpan();
  #reviewTimer: Timer | undefined;
  #isStopped = false;

  constructor(context: LogContext, groups: Groups) {
    this.#context = context;
    this.#groups = groups;
    this.#versions = new ReplacedVersions(context.engine.memory);
  }

  stop(): void {
    this.#isStopped = true;
    this.#reviewTimer?.cancel();
  }

  /** Returns the keys whose writes are being recorded, if there are any. */
  findWanted(keyspace: KeyspaceNumber): WantedKeys | undefined {
    return this.#recordings.get(keyspace)?.wanted;
  }

  /** Reports the logs of a keyspace, and from now on records the writes of the wanted keys. */
  sample(
    keyspace: KeyspaceNumber,
    wanted: WantedKeys,
    transactionsAfter: readonly GroupPosition[] | undefined,
  ): LogSample[] {
    const hasOtherKeys = wanted !== this.findWanted(keyspace);
    const recording = this.#recordings.getOrInsertComputed(keyspace, () => {
      return { wanted, isUsed: true, gapSequence: 0, transactions: new Map() };
    });
    if (hasOtherKeys) this.#noteGap(keyspace);
    recording.wanted = wanted;
    recording.isUsed = true;
    this.#scheduleReview();
    const after = new Map(transactionsAfter?.map((each) => [nameOfGroup(each), each.position]));
    const samples: LogSample[] = [];
    for (const { id, state } of this.#context.logs.logs) {
      const position = lastOf(state);
      if (id.keyspace !== keyspace || position === 0 || !this.#groups.isKnown(id)) continue;
      const history = followTransactions(recording, this.#groups.named(id));
      const listed = transactionsAfter && history.listAfter(after.get(nameOfGroup(id)) ?? 0);
      samples.push({ ...id, position, transactions: [], isComplete: false, ...listed });
    }
    return samples;
  }

  /** Call it before an entry is applied. */
  record(group: Group, entry: LogEntry): void {
    const recording = this.#recordings.get(group.id.keyspace);
    if (recording === undefined) return;
    followTransactions(recording, group);
    const { keyspace } = group.id;
    // Such an entry would push its own versions out of the memory.
    if (entry.items.length > this.#versions.bytesMax) {
      this.#noteGap(keyspace);
      return;
    }
    const isWanted = ({ key }: ItemReader) =>
      recording.wanted.covers(key.bytes.toString('latin1', key.from, key.from + key.length));
    // A page does not name its key, but it is in the same slot, and is written together with it.
    const slots = new Set<number>();
    for (const item = new ItemReader(keyspace, entry.items); item.next();) {
      if (!isPageSpan(item.key) && isWanted(item)) slots.add(item.key.slot);
    }
    const name = nameOfGroup(group.id);
    let transactions: Map<string, TransactionId> | undefined;
    for (const item = new ItemReader(keyspace, entry.items); item.next();) {
      const isKept = slots.has(item.key.slot)
        ? isPageSpan(item.key) || isWanted(item)
        : isFreedPage(item);
      if (!isKept) continue;
      transactions ??= mapKeysOfEndedIntents(group, entry);
      const key = nameOfItem(item);
      const transaction = transactions.get(key);
      this.#recordItem(item, { key: nameKey(keyspace, key), group: name, transaction });
    }
  }

  /**
   * Resolves with true when this member has logged the intents of a cut, whose marks then delay the
   * reads of their keys. Resolves with false if that takes too long.
   */
  async waitForIntents(cut: readonly GroupCut[]): Promise<boolean> {
    const { clock, requestMs, view } = this.#context;
    const own = cut.filter((each) => each.included.length > 0 && each.members.includes(view.self));
    const isLogged = (each: GroupCut) =>
      this.#groups.isKnown(each) && lastOf(this.#groups.named(each).log) >= each.position;
    const endMs = clock.monotonicMs() + CATCH_UP_SHARE * requestMs;
    for (let pauseMs = 1; !own.every(isLogged); pauseMs *= 2) {
      if (clock.monotonicMs() >= endMs) return false;
      await sleep(clock, pauseMs);
    }
    return true;
  }

  /** `floor` is a sequence of the engine up to which all writes belong to the cut. */
  openCut(keyspace: KeyspaceNumber, cut: readonly GroupCut[], floor: number): VersionFinder {
    const recording = this.#recordings.get(keyspace);
    if (recording !== undefined) recording.isUsed = true;
    const positions = new Map(cut.map((each) => [nameOfGroup(each), each.position]));
    const included = new Set<TransactionId | undefined>(cut.flatMap((each) => each.included));
    return (at, stored) => {
      if (stored !== undefined && stored.sequence <= floor) return stored;
      const key = nameKey(keyspace, `${at.slot}:${at.key.toString('latin1')}`);
      let version = stored;
      const replacements = this.#versions.listFor(key);
      for (let index = replacements.length - 1; index >= 0; index--) {
        const replacement = replacements[index] as Replacement;
        const { group, position, transaction } = replacement;
        // If the key is absent, a purge has erased the tombstone that this write has left.
        if (version !== undefined) {
          if (version.sequence <= floor) return version;
          const seen = readPosition(version.value);
          // A write is recorded before it is applied.
          if (seen < position) continue;
          if (seen > position) break;
        }
        if (position <= (positions.get(group) ?? 0) || included.has(transaction)) return version;
        version = restoreVersion(replacement);
      }
      const hasGap =
        floor <= Math.max(recording?.gapSequence ?? floor, this.#versions.forgottenSequence);
      const isInCut = version === undefined ? !hasGap : version.sequence <= floor;
      return isInCut ? version : this.#judgeUnrecorded(at, version, positions);
    };
  }

  /** Such a version has come from a repair or a plain write, or its record has been forgotten. */
  #judgeUnrecorded(
    at: KeyAt,
    version: Stored | undefined,
    positions: ReadonlyMap<string, number>,
  ): ReturnType<VersionFinder> {
    const { view, watermarks } = this.#context;
    const { keyspace, slot } = at;
    const group = this.#groups.ofSlot(keyspace, slot);
    const hasMoved = view.ledSince(view.keyspace(keyspace), slot) > 0;
    const former = hasMoved ? this.#groups.otherSideOf(keyspace, slot) : undefined;
    const positionOf = ({ id }: Group) => positions.get(nameOfGroup(id)) ?? 0;
    const last = Math.max(positionOf(group), positionOf(former ?? group));
    // The watermark covers every tombstone that has been erased.
    const isLater =
      version === undefined
        ? positionIn(watermarks.watermarkOf(at)) > last
        : hasLoggedWriteAfter(version.value, last);
    if (!isLater) return version;
    // The other side of a migration gets copies instead of entries. The primaries have the version.
    return group.isMember ? 'expired' : undefined;
  }

  #recordItem(item: ItemReader, write: Write): void {
    const { engine } = this.#context;
    const position = readPosition(item.value.view());
    const sequence = engine.lastSequence();
    const add = (stored: Stored | undefined) => {
      // A repair may have overtaken the entry.
      if (stored !== undefined && readPosition(stored.value) >= position) return;
      this.#versions.add({
        key: write.key,
        group: write.group,
        position,
        transaction: write.transaction,
        sequence,
        previous: stored?.value.toString('latin1'),
        previousSequence: stored?.sequence ?? 0,
      });
    };
    const found = this.#found;
    const peeked = engine.peek(item.key, found);
    if (peeked === 'found') add({ value: found.view(), sequence: found.sequence });
    else if (peeked === 'absent') add(undefined);
    else {
      const { keyspace, slot } = item.key;
      const reading = Promise.try(() => engine.get({ keyspace, slot, key: item.key.view() }));
      reading.then(add, () => this.#noteGap(keyspace));
    }
  }

  #noteGap(keyspace: KeyspaceNumber): void {
    const recording = this.#recordings.get(keyspace);
    if (recording !== undefined) recording.gapSequence = this.#context.engine.lastSequence();
  }

  #scheduleReview(): void {
    if (this.#isStopped) return;
    this.#reviewTimer ??= this.#context.clock.after(REVIEW_INTERVAL_MS, () => {
      this.#reviewTimer = undefined;
      for (const [keyspace, recording] of this.#recordings) {
        if (!recording.isUsed) this.#recordings.delete(keyspace);
        recording.isUsed = false;
      }
      if (this.#recordings.size > 0) this.#scheduleReview();
      else this.#versions.clear();
    });
  }
}

function followTransactions({ transactions }: Recording, group: Group): TransactionHistory {
  const history = transactions.getOrInsertComputed(group, () => new TransactionHistory(group.id));
  history.follow(group.log);
  return history;
}

/** The log has an intent until this member has applied its end. */
function mapKeysOfEndedIntents({ id, log }: Group, { position, records }: LogEntry) {
  const transactions = new Map<string, TransactionId>();
  const ended = new Set(records?.filter(({ kind }) => kind === 'end').map((each) => each.id));
  if (ended.size === 0) return transactions;
  for (const { record } of findOpenRecords(log.entries, position - 1)) {
    if (record.kind !== 'intent' || !ended.has(record.id)) continue;
    for (const key of listKeyNames(id, record.writes)) transactions.set(key, record.id);
  }
  return transactions;
}

/** The pages of a deleted collection are freed by later entries, which lack its key. */
function isFreedPage({ key, value }: ItemReader): boolean {
  if (!isPageSpan(key) || value.length > TOMBSTONE_BYTES_MAX) return false;
  return decodeObject(value.view()).siblings.every(({ isTombstone }) => isTombstone);
}

/** Returns the position of the last logged write that an encoded object has seen. */
function readPosition(object: Buffer): number {
  return positionIn(readContext(new ByteReader(object)));
}

function hasLoggedWriteAfter(object: Buffer, position: number): boolean {
  if (readPosition(object) <= position) return false;
  const { siblings } = decodeObject(object);
  return siblings.some(({ dot }) => dot.actor === LOG && dot.counter > position);
}

function nameKey(keyspace: KeyspaceNumber, item: string): string {
  return `${keyspace}:${item}`;
}
