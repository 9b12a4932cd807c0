// Reads the slots of a snapshot for a backup. A slot is sent as a delta, the objects that have
// changed since the previous backup, if its members can list them (change-sources.ts), and whole
// otherwise. The pages of collections are objects like any other, so a changed element costs only
// its page.

import { KvorumError } from '../../../base/errors.ts';
import { fanOut } from '../../../base/fan-out.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import type { SlotSet } from '../../../base/slot-set.ts';
import { encodeObject } from '../../../dynamo/causality/object-format.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { CopyPosition } from '../../../dynamo/protocol/messages/messages.ts';
import type {
  ChangePosition,
  ChangesReply,
} from '../../../dynamo/protocol/messages/snapshot-messages.ts';
import { noResponseError } from '../slot-reads/copy-source.ts';
import { isCovered, type KeyReports, mergeChanges } from '../slot-reads/merged-changes.ts';
import { areInSameWindow, isUnanimous, type QuorumCopies } from '../slot-reads/quorum-copies.ts';
import { decodeItems, encodeItems, REMOVED, type SlotItem } from '../slot-reads/slot-items.ts';
import { splitDigest, UNKNOWN_DIGEST } from '../slot-reads/slot-part.ts';
import type { SlotSurvey, SlotVerdict } from '../slot-reads/slot-survey.ts';
import type {
  BackupPart,
  BackupPortion,
  BackupPortionRequest,
  KeyspaceOutline,
  SlotSource,
} from './backup-messages.ts';
import { chooseChangeSources } from './change-sources.ts';
import type { SnapshotSource } from './snapshot-source.ts';

/** A portion takes no further range of slots once it has this size. */
const PORTION_BYTES = 1024 * 1024;
/** Limits the duration of a request whose ranges are short, or have few changes. */
const RANGES_PER_PORTION = 64;
/** Number of slots whose changes one request to a member lists at most. */
const SLOTS_PER_RANGE = 256;
const CONCURRENT_MERGES = 8;

export interface SnapshotSlots {
  readonly source: SnapshotSource;
  readonly copies: QuorumCopies;
  readonly keyspace: KeyspaceNumber;
}

/** Slots that are read in the same way. */
interface Range {
  readonly slots: readonly Slot[];
  readonly from: CopyPosition;
  /** The members that list their changes; empty if the slots are read whole. */
  readonly members: readonly MemberIndex[];
}

export async function outlineKeyspace(slots: SnapshotSlots): Promise<KeyspaceOutline> {
  const { copies, keyspace, source } = slots;
  const { flushed, positions, slots: survey } = await source.surveyKeyspace(keyspace);
  const digests = await copies.digests(keyspace);
  await requireSameSurvey(slots, survey);
  const isEmpty = digests.equals(Buffer.alloc(digests.length));
  const equalSources = new Map<readonly MemberIndex[], SlotSource>();
  const sources = Array.from({ length: isEmpty ? 0 : SLOT_COUNT }, (_, slot) => {
    const verdict = survey.verdictOn(slot as Slot);
    // The backup reads such a slot in any case, and then learns its source.
    if (verdict instanceof KvorumError || verdict.digest === undefined) return undefined;
    return equalSources.getOrInsertComputed(verdict.members, () => sourceOf(verdict));
  });
  return { digests, flushed, cursor: { positions, sources } };
}

/** A slot begins again if it cannot continue as a delta, because a member has failed. */
export async function readBackupPortion(
  slots: SnapshotSlots,
  request: BackupPortionRequest,
): Promise<BackupPortion> {
  const survey = await slots.source.survey(slots);
  const portion = await new PortionReader(slots, survey, request).read();
  await requireSameSurvey(slots, survey);
  return portion;
}

/** The failover of a concurrent request replaces the survey, and with it the sources of slots. */
async function requireSameSurvey(slots: SnapshotSlots, survey: SlotSurvey): Promise<void> {
  if ((await slots.source.survey(slots)) !== survey) throw noResponseError();
}

function sourceOf({ members, digest }: SlotVerdict): SlotSource {
  return { members: members.toSorted((a, b) => a - b), isMerged: digest === undefined };
}

class PortionReader {
  readonly #snapshot: SnapshotSlots;
  readonly #survey: SlotSurvey;
  readonly #request: BackupPortionRequest;
  readonly #slots: SlotSet;
  /** The positions of the base, without those that their members have rejected. */
  readonly #positions: Map<MemberIndex, ChangePosition>;
  readonly #parts: BackupPart[] = [];
  #bytes = 0;

  constructor(snapshot: SnapshotSlots, survey: SlotSurvey, request: BackupPortionRequest) {
    this.#snapshot = snapshot;
    this.#survey = survey;
    this.#request = request;
    this.#slots = request.slots;
    this.#positions = new Map(request.base.positions.map((each) => [each.member, each.position]));
  }

  async read(): Promise<BackupPortion> {
    const parts = this.#parts;
    let first = this.#slots.findFrom(0 as Slot);
    for (let ranges = 0; first !== undefined;) {
      const range = this.#planRange(first, ranges === 0 ? this.#request.resume : undefined);
      if (this.#bytes >= PORTION_BYTES || ranges === RANGES_PER_PORTION)
        return { parts, next: range.from };
      const next = await (range.members.length > 0
        ? this.#addDeltas(range)
        : this.#addWhole(range));
      if (next === 'rejected') continue;
      if (next !== undefined) return { parts, next };
      first = this.#slotAfter(range.slots.at(-1) as Slot);
      ranges += 1;
    }
    return { parts, next: undefined };
  }

  #slotAfter(slot: Slot): Slot | undefined {
    return this.#slots.findFrom((slot + 1) as Slot);
  }

  #planRange(first: Slot, resume: BackupPortionRequest['resume']): Range {
    const members = resume?.isDelta === false ? [] : this.#chooseMembers(first);
    const after = resume?.isDelta && members.length === 0 ? undefined : resume?.after;
    const slots = [first];
    for (let slot = this.#slotAfter(first); slot !== undefined; slot = this.#slotAfter(slot)) {
      const fits =
        members.length > 0 ? slots.length < SLOTS_PER_RANGE : areInSameWindow(slot, first);
      if (!fits) break;
      if (this.#chooseMembers(slot).join() !== members.join()) break;
      slots.push(slot);
    }
    return { slots, from: { slot: first, after }, members };
  }

  #chooseMembers(slot: Slot): readonly MemberIndex[] {
    const verdict = this.#survey.requireVerdictOn(slot);
    if (verdict.digest === 0n) return [];
    const sources = { saved: this.#request.base.sources[slot], current: sourceOf(verdict) };
    return chooseChangeSources(
      sources,
      verdict.members.filter((member) => this.#positions.has(member)),
    );
  }

  /**
   * Like #addDeltas(), returns the position at which it has stopped, unless the range is complete.
   */
  async #addWhole({ slots, from }: Range): Promise<CopyPosition | undefined> {
    const { copies, keyspace } = this.#snapshot;
    const { next, parts } = await copies.readParts({
      keyspace,
      slots,
      from,
      includesPages: true,
    });
    for (const part of parts) this.#add(part, false);
    return next;
  }

  async #addDeltas({
    from,
    members,
    slots,
  }: Range): Promise<CopyPosition | 'rejected' | undefined> {
    const { keyspace, source } = this.#snapshot;
    const replies: ChangesReply[] = [];
    await fanOut(members, members.length, async (member) => {
      const since = this.#positions.get(member) as ChangePosition;
      const reply = await source.listChanges(member, { keyspace, since, slots, after: from.after });
      if (reply === undefined) this.#positions.delete(member);
      else replies.push(reply);
    });
    if (replies.length < members.length) return 'rejected';
    const listings = replies.map(({ items, next }) => ({ items: decodeItems(items), next }));
    const { keys, next: end } = mergeChanges(listings);
    const bySlot = Map.groupBy(keys, ([{ slot }]) => slot);
    const begun = slots.filter((slot) => isCovered({ slot, key: Buffer.alloc(0) }, end));
    const deltas = await fanOut(begun, CONCURRENT_MERGES, (slot) => {
      return this.#merge(slot, bySlot.get(slot) ?? [], members.length);
    });
    for (const [index, slot] of begun.entries()) {
      const isLast = slot !== end?.slot;
      const { digest = UNKNOWN_DIGEST } = this.#survey.requireVerdictOn(slot);
      const part = {
        slot,
        after: index === 0 ? from.after : undefined,
        isLast,
        keys: isLast ? Math.max(...replies.map(({ keyCounts }) => keyCounts[index] ?? 0)) : 0,
        digest: splitDigest(isLast ? digest : 0n),
        items: encodeItems(deltas[index] as SlotItem[]),
      };
      this.#add(part, true);
    }
    return end;
  }

  /**
   * Returns the merged object of each listed key. It is read unless all members have listed it
   * alike.
   */
  async #merge(
    slot: Slot,
    listed: readonly KeyReports<SlotItem>[],
    memberCount: number,
  ): Promise<SlotItem[]> {
    if (memberCount === 1) return listed.flat();
    const { keyspace, source } = this.#snapshot;
    const items: SlotItem[] = [];
    const unread: Buffer[] = [];
    for (const copies of listed) {
      const [first] = copies;
      if (isUnanimous(copies, memberCount)) items.push(first);
      else unread.push(first.key);
    }
    while (unread.length > 0) {
      const objects = await source.readMerged({ keyspace, slot }, unread);
      const keys = unread.splice(0, objects.length);
      for (const [index, merged] of objects.entries()) {
        const object = merged.siblings.length === 0 ? REMOVED : encodeObject(merged);
        items.push({ slot, key: keys[index] as Buffer, object });
      }
    }
    return items.sort((a, b) => Buffer.compare(a.key, b.key));
  }

  #add(part: BackupPart['part'], isDelta: boolean): void {
    this.#parts.push({ part, isDelta, source: sourceOf(this.#survey.requireVerdictOn(part.slot)) });
    this.#bytes += part.items.length;
  }
}
