// The objects that a view reads although this node has no replica of them. A look runs on copies
// that were fetched earlier, and confirms them by fetching them again: a version that a majority
// has before and after the look was current during the look.
//
// Each level of a tree would cost a round trip. So a look begins with the copies of the heads and
// pages that are hot (replication/hot-keys/), which each fetch brings up to date.

import { PlainObject } from '../../../dynamo/causality/plain-object.ts';
import type { KeyAt } from '../../../dynamo/protocol/addressing.ts';
import { isPage } from '../../../dynamo/protocol/page-keys.ts';
import { idOfValue, NO_PAGES } from '../../../parts/datatypes/envelope.ts';
import { KeySpan } from '../../../parts/storage/engine.ts';
import {
  type LookProgress,
  type LookSource,
  type Lookup,
  READ_BYTES_MAX,
  type ViewDependencies,
} from './look-source.ts';

interface FetchedCopy {
  readonly at: KeyAt;
  state: 'pending' | 'cached' | 'fetched';
  /** Undefined if the object is absent. */
  object: Buffer | undefined;
  /** The index of the first read of this look that uses the copy. */
  index: number | undefined;
}

/** Scratch objects that are reused for each copy. */
const fetchedKey = new KeySpan();
const fetched = new PlainObject();

export class FetchedCopies implements LookSource {
  readonly #dependencies: ViewDependencies;
  readonly #progress: LookProgress;
  readonly #copies = new Map<string, FetchedCopy>();
  /** The copies that this look has asked for. */
  #used: FetchedCopy[] = [];

  constructor(dependencies: ViewDependencies, progress: LookProgress) {
    this.#dependencies = dependencies;
    this.#progress = progress;
  }

  get usedCount(): number {
    return this.#used.length;
  }

  /** Whether this look has used only heads, which a majority has had since the view was opened. */
  get hasOnlyFreshHeads(): boolean {
    return this.#used.every(({ at, state }) => state === 'fetched' && !isPage(at));
  }

  find(key: KeySpan, index: number, copy: PlainObject): Lookup {
    const known = this.#copyOf(key);
    if (known.index === undefined) this.#used.push(known);
    known.index ??= index;
    const { object, state } = known;
    if (state === 'pending') return 'pending';
    if (object === undefined) return 'absent';
    return copy.readAnyType(object, 0, object.length) ? 'found' : 'unusable';
  }

  #copyOf(key: KeySpan): FetchedCopy {
    const { bytes, from, keyspace, length, slot } = key;
    const name = `${keyspace}:${slot}:${bytes.toString('latin1', from, from + length)}`;
    const known = this.#copies.get(name);
    if (known !== undefined) return known;
    const at = { keyspace, slot, key: Buffer.from(key.view()) };
    const kept = this.#dependencies.plain.hotKeys.find(key)?.copy?.object;
    const object = kept !== undefined && isWorthGuessing(at, kept) ? kept : undefined;
    const state = object === undefined ? 'pending' : 'cached';
    const copy: FetchedCopy = { at, state, object, index: undefined };
    this.#copies.set(name, copy);
    return copy;
  }

  /**
   * Has load() fetch the cached copies of this look, because a read may have failed only for their
   * age. Returns false if there are none.
   */
  distrustCache(): boolean {
    const cached = this.#used.filter(({ state }) => state === 'cached');
    for (const copy of cached) copy.state = 'pending';
    return cached.length > 0;
  }

  /** Makes later views fetch the heads of this look again, whose collections may have shrunk. */
  forgetHeads(): void {
    const { hotKeys } = this.#dependencies.plain;
    for (const { at } of this.#used) {
      const hot = isPage(at) ? undefined : hotKeys.find(fetchedKey.of(at));
      if (hot !== undefined) hotKeys.dropCopy(hot);
    }
  }

  load(): void {
    for (const copy of this.#used) if (copy.state === 'pending') this.#fetch(copy);
  }

  confirmAll(): void {
    for (const copy of this.#used) this.#fetch(copy);
  }

  endLook(): void {
    for (const copy of this.#used) copy.index = undefined;
    this.#used = [];
  }

  #fetch(copy: FetchedCopy): void {
    const progress = this.#progress;
    const index = copy.index as number;
    const onUnconfirmed = () => {
      progress.refuse(index);
      progress.endRequest();
    };
    const confirm = (object: Buffer | undefined) => {
      if (copy.state !== 'pending' && !areEqual(copy.object, object)) progress.repeat(index);
      if (object !== undefined && object.length > READ_BYTES_MAX) progress.refuse(index);
      else {
        copy.state = 'fetched';
        copy.object = object;
      }
      progress.endRequest();
    };
    progress.beginRequest();
    const key = fetchedKey.of(copy.at);
    if (!this.#dependencies.plain.remoteReads.readObject(key, { confirm, onUnconfirmed }))
      onUnconfirmed();
  }
}

/** An object begins with its version, so equal objects are the result of the same write. */
function areEqual(one: Buffer | undefined, other: Buffer | undefined): boolean {
  return one === other || (one !== undefined && other !== undefined && one.equals(other));
}

/** A collection without pages takes one round trip anyway. */
function isWorthGuessing(at: KeyAt, object: Buffer): boolean {
  return object.length <= READ_BYTES_MAX && (isPage(at) || hasPages(object));
}

function hasPages(object: Buffer): boolean {
  if (!fetched.readAnyType(object, 0, object.length)) return false;
  const { isCollection, valueFrom, valueLength } = fetched;
  return isCollection && valueLength > 0 && idOfValue(object.subarray(valueFrom)) !== NO_PAGES;
}
