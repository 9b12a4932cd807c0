// A description of one node's subscriptions that is small enough for every other node to keep. It
// tells a publisher whether a message may have a receiver there, and usually how many.
//
// The first names are listed with their numbers of subscribers. Each further name only sets a bit
// in a filter, so a summary may overestimate where a message is wanted, but never underestimates.
//
//   summary   (u8 scope │ bytes name │ varint subscribers)* │ filter?
//   filter    u8 3 │ bytes bits │ varint 0

import { ByteReader, ByteWriter, badBytes } from '../../../base/bytes.ts';
import { type Glob, parseClientGlob } from '../../../base/glob.ts';
import { keyspaceOfEventChannel } from '../../commands/keyspace-events.ts';
import { type ChannelScope, SCOPES, type Scope } from '../../sessions/listener.ts';
import { CHANNEL_SCOPES, coversChannel, mayMatch, type Topics } from './topics.ts';

const FILTER_TAG = SCOPES.length;
const FILTER_BITS = 16_384;
/** Patterns and event channels have their own bits, so that other channels attract no events. */
const PATTERN_BIT = 0;
const EVENT_BIT = 1;
const FIRST_HASHED_BIT = 2;
/** The room for the listed names of each scope: about 200 names of a typical length. */
const LISTED_BYTES_MAX = 8_192;
const NAME_OVERHEAD_BYTES = 20;
const FNV_START = 0x811c9dc5;
const FNV_PRIME = 0x01000193;

/** A channel to which a message is published, prepared for look-ups in many summaries. */
export interface Destination {
  readonly scope: ChannelScope;
  readonly channel: Buffer;
  readonly name: string;
  readonly bit: number;
}

export function toDestination(scope: ChannelScope, channel: Buffer): Destination {
  const name = channel.toString('latin1');
  return { scope, channel, name, bit: findBit(scope, name) };
}

export interface SubscriberChange {
  readonly change: 1 | -1;
  /** The number of subscribers after the change. */
  readonly count: number;
}

/** Keeps the summary of this node up to date, in constant time for each change. */
export class SummaryBuilder {
  readonly #listed = createCounts();
  readonly #listedBytes = { channels: 0, patterns: 0, shardChannels: 0 };
  /** Maps each set bit of the filter to the number of its subscriptions. */
  readonly #unlisted = new Map<number, number>();
  #encoded: Buffer | undefined;

  /** Records that a name has gained or lost a subscriber. Returns whether the summary changed. */
  update(scope: Scope, name: string, { change, count }: SubscriberChange): boolean {
    const listed = this.#listed[scope];
    const bytes = name.length + NAME_OVERHEAD_BYTES;
    const isNew = change === 1 && count === 1;
    if (isNew ? this.#listedBytes[scope] + bytes <= LISTED_BYTES_MAX : listed.has(name)) {
      if (isNew || count === 0) this.#listedBytes[scope] += change * bytes;
      setCount(listed, name, count);
    } else {
      const bit = findBit(scope, name);
      const before = this.#unlisted.get(bit) ?? 0;
      setCount(this.#unlisted, bit, before + change);
      if (before > 0 && before + change > 0) return false;
    }
    this.#encoded = undefined;
    return true;
  }

  encode(): Buffer {
    if (this.#encoded !== undefined) return this.#encoded;
    const w = new ByteWriter();
    for (const [index, scope] of SCOPES.entries()) {
      for (const [name, count] of this.#listed[scope]) {
        w.u8(index);
        w.bytes(Buffer.from(name, 'latin1'));
        w.varint(count);
      }
    }
    if (this.#unlisted.size > 0) {
      const filter = Buffer.alloc(FILTER_BITS / 8);
      for (const bit of this.#unlisted.keys()) filter[bit >> 3]! |= 1 << (bit & 7);
      w.u8(FILTER_TAG);
      w.bytes(filter);
      w.varint(0);
    }
    this.#encoded = w.view();
    return this.#encoded;
  }
}

/** The decoded summary of another node. */
export class SubscriptionSummary {
  readonly #listed = createCounts();
  readonly #patterns: { readonly name: Buffer; readonly glob: Glob; readonly count: number }[] = [];
  readonly #filter: Buffer | undefined;

  /** Keeps views of `encoded`. Throws BAD_BYTES, or VALUE_TOO_LARGE for an oversized pattern. */
  constructor(encoded: Buffer) {
    for (const r = new ByteReader(encoded); r.left > 0;) {
      const tag = r.u8();
      const bytes = r.bytes();
      const count = r.varint();
      const scope = SCOPES[tag];
      if (scope === 'patterns')
        this.#patterns.push({ name: bytes, glob: parseClientGlob(bytes), count });
      else if (scope !== undefined) this.#listed[scope].set(bytes.toString('latin1'), count);
      else if (tag === FILTER_TAG && bytes.length === FILTER_BITS / 8) this.#filter = bytes;
      else throw badBytes('an unknown entry in a summary of subscriptions');
    }
  }

  /** Returns the number of receivers among the listed subscriptions. */
  countListed({ scope, channel, name }: Destination): number {
    let total = this.#listed[scope].get(name) ?? 0;
    if (scope === 'shardChannels') return total;
    for (const { glob, count } of this.#patterns) if (glob.matches(channel)) total += count;
    return total;
  }

  /** Whether countListed() is certain to count all receivers. */
  listsAll({ scope, name, bit }: Destination): boolean {
    if (scope === 'channels' && this.#hasBit(PATTERN_BIT)) return false;
    return !this.#hasBit(bit) || this.#listed[scope].has(name);
  }

  mayReceive(destination: Destination): boolean {
    return !this.listsAll(destination) || this.countListed(destination) > 0;
  }

  /** Whether a message on one of the topics may have a receiver. */
  mayReceiveAny(topics: Topics): boolean {
    if (this.#filter !== undefined) return true;
    for (const scope of CHANNEL_SCOPES) {
      if (this.#listed[scope].keys().some((name) => coversChannel(topics, scope, name)))
        return true;
    }
    return this.#patterns.some((pattern) => topics.some((topic) => mayMatch(pattern, topic)));
  }

  #hasBit(bit: number): boolean {
    return ((this.#filter?.[bit >> 3] ?? 0) & (1 << (bit & 7))) !== 0;
  }
}

function createCounts(): Readonly<Record<Scope, Map<string, number>>> {
  return { channels: new Map(), patterns: new Map(), shardChannels: new Map() };
}

function setCount<Key>(counts: Map<Key, number>, key: Key, count: number): void {
  if (count === 0) counts.delete(key);
  else counts.set(key, count);
}

function findBit(scope: Scope, name: string): number {
  if (scope === 'patterns') return PATTERN_BIT;
  if (keyspaceOfEventChannel(name) !== undefined) return EVENT_BIT;
  let hash = FNV_START;
  for (let at = 0; at < name.length; at++) hash = Math.imul(hash ^ name.charCodeAt(at), FNV_PRIME);
  return FIRST_HASHED_BIT + ((hash >>> 0) % (FILTER_BITS - FIRST_HASHED_BIT));
}
