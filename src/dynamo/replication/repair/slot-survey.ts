// Reads a slot without the damaged files, and decides which of its entries can stay. An entry may
// be an older version that a damaged table had replaced or removed. So it stays only if it is newer
// than the damaged tables, or if another replica has the same version. The survey also computes the
// key count and the digest of what stays.
//
// Clients keep writing meanwhile. The results are therefore kept for each range of keys, and only
// the ranges with new writes are read again.

import { ByteReader } from '../../../base/bytes.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import { NO_PAGES } from '../../../parts/datatypes/envelope.ts';
import type { Entry, KnownDamage, ScanRange } from '../../../parts/storage/engine.ts';
import type { Digest, Growth, Removal } from '../../../parts/storage/engine-key.ts';
import { readVersion } from '../../causality/object-format.ts';
import type { ObjectVersion } from '../../causality/siblings.ts';
import { deadFrom } from '../../causality/siblings.ts';
import type { SlotAt } from '../../protocol/addressing.ts';
import { digestOf, digestOfSlot, EMPTY_DIGEST, isSameDigest } from '../../protocol/key-digest.ts';
import { END_OF_PAGES, isPage, pageKey } from '../../protocol/page-keys.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { nameOf, xor } from './key-fingerprints.ts';
import { isUpTo } from './key-ranges.ts';
import type { RemoteCopy } from './restorable-slot.ts';

const SCAN_LIMITS = {
  entriesMax: 512,
  bytesMax: 512 * 1024,
  skipsCorrupt: true,
  listsLostValues: true,
  isPrefixEnough: true,
};
/** The corrections of a slot are one write. A slot that needs more is dropped. */
const CORRECTIONS_MAX = 50_000;

/** The keys that follow `after`, up to and including `last`. */
interface SurveyedRange {
  readonly after: Buffer | undefined;
  readonly last: Buffer | undefined;
  /** The keys whose entries cannot stay, as latin1 strings. */
  rejected: ReadonlySet<string>;
  digest: Digest;
  liveKeys: number;
}

export class SlotSurvey {
  readonly at: SlotAt;
  readonly #context: ReplicationContext;
  readonly #damage: KnownDamage;
  readonly #ranges: SurveyedRange[] = [];
  readonly #outdated = new Set<SurveyedRange>();
  /** The writes up to this sequence are reflected in the ranges, or in `#outdated`. */
  #sequence: number;
  #rejectedCount = 0;

  constructor(context: ReplicationContext, damage: KnownDamage, at: SlotAt) {
    this.#context = context;
    this.#damage = damage;
    this.at = at;
    this.#sequence = context.engine.lastSequence();
    // The engine records the written keys from the first call on.
    context.engine.recentKeys(this.#rangeAfter(undefined), this.#sequence);
  }

  /**
   * Reads the slot. Without `witness`, only the entries with lost values are rejected. Returns
   * false if the witness does not respond, or too many are rejected. Rejects like Engine.scan().
   */
  async read(witness?: RemoteCopy): Promise<boolean> {
    const { budget, engine } = this.#context;
    for (let after: Buffer | undefined; ;) {
      const rest = this.#rangeAfter(after);
      await budget.turn('repair');
      const { entries, next } = await engine.scan(rest, SCAN_LIMITS);
      const rejected = new Set<string>();
      for (const entry of entries) {
        if (witness === undefined || !this.#isDoubtful(entry)) continue;
        if (!(await witness.listUpTo(entry.key))) return false;
        if (!this.#confirm(entry, witness)) rejected.add(nameOf(entry));
      }
      const last = next?.after && Buffer.from(next.after);
      const range = { after, last, rejected, digest: EMPTY_DIGEST, liveKeys: 0 };
      this.#ranges.push(range);
      this.#tally(range, entries);
      this.#noteWrites();
      if (this.#rejectedCount > CORRECTIONS_MAX) return false;
      if (last === undefined) return true;
      after = last;
    }
  }

  /** Whether the results include all writes. They are valid only until the end of the tick. */
  isCurrent(): boolean {
    this.#noteWrites();
    return this.#outdated.size === 0;
  }

  /** Reads the ranges with new writes again. Rejects like Engine.scan(). */
  async catchUp(): Promise<void> {
    for (const range of [...this.#outdated]) {
      this.#noteWrites();
      this.#outdated.delete(range);
      const entries: Entry[] = [];
      let rest: ScanRange | undefined = this.#rangeAfter(range.after);
      for (let isInRange = true; rest !== undefined && isInRange;) {
        const portion = await this.#context.engine.scan(rest, SCAN_LIMITS);
        entries.push(...portion.entries.filter(({ key }) => isUpTo(key, range.last)));
        rest = portion.next;
        isInRange = rest?.after !== undefined && isUpTo(rest.after, range.last);
      }
      this.#tally(range, entries);
    }
  }

  /** Whether the intact files hold exactly what was written to the slot. */
  get isIntact(): boolean {
    const isComplete = isSameDigest(this.#digest, digestOfSlot(this.#context.engine, this.at));
    return isComplete && this.#rejectedCount === 0 && this.#missingKeys === 0;
  }

  /** Whether anything stays, and the corrections fit into one write. */
  get isWorthKeeping(): boolean {
    const corrections = this.#rejectedCount + Math.abs(this.#missingKeys);
    return corrections <= CORRECTIONS_MAX && !isSameDigest(this.#digest, EMPTY_DIGEST);
  }

  /** Returns the changes that remove the rejected entries, and correct the count and the digest. */
  corrections(): Removal[] {
    const removalOf = (key: Buffer, growth: Growth): Removal => {
      return { ...this.at, kind: 'removal', key, growth };
    };
    const names = this.#ranges.flatMap(({ rejected }) => [...rejected]);
    // The lost keys are unknown, so a page that cannot exist stands for each of them.
    const unknown = pageKey({ slot: this.at.slot, id: NO_PAGES, page: END_OF_PAGES });
    const missing = this.#missingKeys;
    const digest = xor(this.#digest, digestOfSlot(this.#context.engine, this.at));
    return [
      ...names.map((name) => removalOf(Buffer.from(name, 'latin1'), 0)),
      ...Array.from({ length: Math.abs(missing) }, () => removalOf(unknown, missing > 0 ? -1 : 1)),
      { ...removalOf(unknown, 0), digest },
    ];
  }

  get #digest(): Digest {
    return this.#ranges.reduce((sum, { digest }) => xor(sum, digest), EMPTY_DIGEST);
  }

  /** The number of live keys that the engine counts beyond those that stay. */
  get #missingKeys(): number {
    const staying = sumOf(this.#ranges, ({ liveKeys }) => liveKeys);
    return this.#context.engine.countOf(this.at.keyspace, this.at.slot) - staying;
  }

  /** Whether a damaged table may have replaced or removed the entry. */
  #isDoubtful({ isLost, sequence }: Entry): boolean {
    return !isLost && sequence <= this.#damage.sequenceMax;
  }

  /** Returns whether a doubtful entry can stay, as if it had been fetched from the witness. */
  #confirm(entry: Entry, witness: RemoteCopy): boolean {
    const { dead, digestSeed, liveIndex } = this.#context;
    const version = versionOf(entry);
    const theirs = digestOf(digestSeed, entry, witness.versionOf(entry.key).context);
    if (!isSameDigest(theirs, digestOf(digestSeed, entry, version.context))) return false;
    // No purge would find a dying entry in a slot without the flag. Fetching it sets the flag.
    const isDying = deadFrom(version) !== Number.POSITIVE_INFINITY;
    if (isDying && dead.at(this.at) === undefined) return false;
    liveIndex.noteWrite(entry, Number.POSITIVE_INFINITY);
    return true;
  }

  #tally(range: SurveyedRange, entries: readonly Entry[]): void {
    const rejected = new Set<string>();
    range.digest = EMPTY_DIGEST;
    range.liveKeys = 0;
    for (const entry of entries) {
      if (entry.isLost || (this.#isDoubtful(entry) && range.rejected.has(nameOf(entry)))) {
        rejected.add(nameOf(entry));
        continue;
      }
      const { context, siblings } = versionOf(entry);
      range.digest = xor(range.digest, digestOf(this.#context.digestSeed, entry, context));
      if (!isPage(entry) && siblings.some(({ isTombstone }) => !isTombstone)) range.liveKeys += 1;
    }
    range.rejected = rejected;
    this.#rejectedCount = sumOf(this.#ranges, (each) => each.rejected.size);
  }

  /** Marks the ranges that were written to. A range that is read later will include its writes. */
  #noteWrites(): void {
    const { engine } = this.#context;
    const written = engine.recentKeys(this.#rangeAfter(undefined), this.#sequence);
    this.#sequence = engine.lastSequence();
    if (written === undefined) for (const range of this.#ranges) this.#outdated.add(range);
    for (const { key } of written ?? []) {
      const range = this.#ranges.find(({ last }) => isUpTo(key, last));
      if (range !== undefined) this.#outdated.add(range);
    }
  }

  #rangeAfter(after: Buffer | undefined): ScanRange {
    const { keyspace, slot } = this.at;
    return { keyspace, fromSlot: slot, toSlot: slot, after };
  }
}

function versionOf({ value }: Entry): ObjectVersion {
  return readVersion(new ByteReader(value));
}
