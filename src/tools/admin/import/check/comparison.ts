// Compares the keys of a source with those of a target, without writing to either.

import { COLLECTION_TRAITS, type CollectionType } from '../../../../base/data-types.ts';
import { hasExpired } from '../../../../base/expiry.ts';
import type { CollectionPart } from '../../../../parts/datatypes/collection-part.ts';
import { mayPrintAs } from '../../../../parts/datatypes/json/float-types.ts';
import { parseJson } from '../../../../parts/datatypes/json/parser.ts';
import { isEqual, type Json } from '../../../../parts/datatypes/json/value.ts';
import { ContentDigest } from '../../../../server/export-format/content-digest.ts';
import { isWrongType } from '../../../client/failure.ts';
import {
  CollectionReader,
  DumpBudget,
  KVORUM_DUMP_BYTES_MAX,
  type Send,
} from '../../entries/collection-reader.ts';
import {
  isEntry,
  isUnsupportedKey,
  type MovedValue,
  type SourceItem,
  type StagedCollection,
} from '../../entries/entry.ts';
import type { SourceContent } from '../../entries/source-content.ts';
import { stagedParts } from '../../entries/staged-collections.ts';
import { trueExpiryOf } from '../follow/expiry-schedule.ts';
import { DefaultExpiries } from '../target/default-expiries.ts';
import type { ImportTarget } from '../target/import-target.ts';

export type Difference = 'missing' | 'surplus' | 'type' | 'value' | 'expiry' | 'unsupported';

export interface ComparedKey {
  /** The keyspace in the target. */
  readonly keyspace: string;
  readonly key: Buffer;
  /** Undefined if the source does not have the key. */
  readonly found: SourceItem | undefined;
}

/** An expiry that was read as a time to live varies with the delay of the network. */
const RELATIVE_EXPIRY_TOLERANCE_MS = 1_000;

export class Comparison {
  readonly #target: ImportTarget;
  readonly #defaults: DefaultExpiries;
  readonly #toTrueExpiry: (storedMs: number) => number;
  readonly #budget = new DumpBudget(KVORUM_DUMP_BYTES_MAX);

  /** Postponed expiries count as differences, unless an importer is going to restore them. */
  constructor(target: ImportTarget, { isFollowed }: { readonly isFollowed: boolean }) {
    this.#target = target;
    this.#defaults = new DefaultExpiries(target);
    this.#toTrueExpiry = isFollowed ? trueExpiryOf : Number;
  }

  async compare(content: SourceContent, compared: ComparedKey): Promise<Difference | undefined> {
    try {
      return await this.#compare(content, compared);
    } catch (error) {
      if (isWrongType(error)) return 'type';
      throw error;
    }
  }

  async #compare(content: SourceContent, compared: ComparedKey): Promise<Difference | undefined> {
    const { keyspace, key, found } = compared;
    if (found !== undefined && isUnsupportedKey(found)) return 'unsupported';
    const send: Send = (...words) => this.#target.send(keyspace, { key, words, isRead: true });
    const [type, storedMs] = await Promise.all([send('TYPE', key), send('PEXPIRETIME', key)]);
    const actualMs = this.#toTrueExpiry(Math.max(0, Number(storedMs)));
    const isInTarget = () => type !== 'none' && !hasExpired(actualMs, Date.now());
    if (found === undefined) return isInTarget() ? 'surplus' : undefined;
    const wanted = isEntry(found) ? (found.values[0] as MovedValue) : found;
    const difference = await ('value' in wanted
      ? compareString(send, key, wanted)
      : this.#compareCollection(send, content, wanted));
    // The clock is read last, because the key may have expired while it was being compared.
    if (hasExpired(wanted.expiresAt, Date.now())) return isInTarget() ? 'expiry' : undefined;
    if (difference !== undefined) return type === 'none' ? 'missing' : difference;
    const toleranceMs = content.hasRelativeExpiries ? RELATIVE_EXPIRY_TOLERANCE_MS : 0;
    const hasSameExpiry = type === 'none' || Math.abs(actualMs - wanted.expiresAt) <= toleranceMs;
    if (hasSameExpiry) return undefined;
    const getsDefault = 'value' in wanted && wanted.expiresAt === 0;
    return getsDefault && (await this.#defaults.explainExpiryOf(compared)) ? undefined : 'expiry';
  }

  async #compareCollection(send: Send, content: SourceContent, staged: StagedCollection) {
    const { key, type } = staged;
    // Fields that expire during the comparison are left out, with more time in each attempt.
    for (let allowedMs = 1_000; ; allowedMs *= 4) {
      const untilMs = Date.now() + allowedMs;
      const actual = new Digests(type, untilMs, this.#toTrueExpiry);
      const reader = new CollectionReader({ send, key, type, budget: this.#budget });
      await reader.read((parts) => actual.addAll(parts));
      const isInTime = !COLLECTION_TRAITS[type].hasFieldExpiry || Date.now() < untilMs;
      const wanted = new Digests(type, untilMs, Number);
      wanted.addAll(stagedParts(content.keys, staged));
      const difference = wanted.compare(actual);
      if (difference === undefined || isInTime) return difference;
    }
  }
}

async function compareString(send: Send, key: Buffer, wanted: MovedValue) {
  const value = await send('GET', key);
  return Buffer.isBuffer(value) && value.equals(wanted.value) ? undefined : 'value';
}

/**
 * The digests of a collection's values and of its fields' expiries. They leave out what Redis does
 * not always replicate: idle consumers, and the counters of reads and deliveries. A document is
 * kept whole, for isSameDocument().
 */
class Digests {
  readonly #type: CollectionType;
  readonly #values: ContentDigest;
  readonly #expiries = new ContentDigest('zset');
  readonly #untilMs: number;
  #document: Json | undefined;
  readonly #toTrueExpiry: (storedMs: number) => number;

  constructor(type: CollectionType, untilMs: number, toTrueExpiry: (storedMs: number) => number) {
    this.#type = type;
    this.#values = new ContentDigest(type);
    this.#untilMs = untilMs;
    this.#toTrueExpiry = toTrueExpiry;
  }

  addAll(parts: Iterable<CollectionPart>): void {
    for (const part of parts) {
      if (part.kind === 'field' && part.expiresAt !== undefined) {
        const expiresAt = this.#toTrueExpiry(part.expiresAt);
        if (expiresAt <= this.#untilMs) continue;
        this.#expiries.addAll([{ kind: 'member', member: part.field, score: expiresAt }]);
      }
      if (part.kind === 'element' && this.#type === 'json') this.#document = parseJson(part.value);
      else if (part.kind === 'group') this.#values.addAll([{ ...part, entriesRead: 0n }]);
      else if (part.kind === 'pending') this.#values.addAll([{ ...part, deliveries: 0 }]);
      else if (part.kind !== 'consumer') this.#values.addAll([part]);
    }
  }

  /** `other` has the copy. */
  compare(other: Digests): Difference | undefined {
    if (!isSameDocument(this.#document, other.#document)) return 'value';
    if (String(this.#values) !== String(other.#values)) return 'value';
    return String(this.#expiries) === String(other.#expiries) ? undefined : 'expiry';
  }
}

/**
 * Ignores the order of keys, because Redis fills the place of a deleted key with the last. A copy
 * that has followed the commands may also have all digits of a float that Redis 8.8 has packed.
 */
function isSameDocument(original: Json | undefined, copy: Json | undefined): boolean {
  if (original === undefined || copy === undefined) return original === copy;
  const isSameScalar = (printed: Json, copied: Json) => {
    if (Object.is(printed, copied)) return true;
    return typeof printed === 'number' && typeof copied === 'number' && mayPrintAs(copied, printed);
  };
  return isEqual(original, copy, isSameScalar, { charge: () => undefined });
}
