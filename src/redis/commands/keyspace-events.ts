// The keyspace events that commands cause, and their classes: the letters of the Redis setting
// notify-keyspace-events.

import type { KeyspaceNumber } from '../../base/ids.ts';
import type { Rank } from '../../dynamo/causality/rank.ts';
import type { FieldExpiry } from '../../dynamo/protocol/execution.ts';
import type { Change, PutExpiry, WriteOk } from '../../dynamo/protocol/request.ts';
import { parseReplacement } from '../../parts/datatypes/strings/comparisons.ts';

/** Maps each event that Kvorum's commands can cause to the letter of its class. */
const CLASS_OF = {
  set: '$',
  append: '$',
  setrange: '$',
  setbit: '$',
  incrby: '$',
  incrbyfloat: '$',
  hset: 'h',
  hdel: 'h',
  hincrby: 'h',
  hincrbyfloat: 'h',
  hexpire: 'h',
  hexpired: 'h',
  hpersist: 'h',
  sadd: 's',
  srem: 's',
  spop: 's',
  sinterstore: 's',
  sunionstore: 's',
  sdiffstore: 's',
  zadd: 'z',
  zincr: 'z',
  zrem: 'z',
  zremrangebyscore: 'z',
  zremrangebyrank: 'z',
  zremrangebylex: 'z',
  zpopmin: 'z',
  zpopmax: 'z',
  zrangestore: 'z',
  zunionstore: 'z',
  zinterstore: 'z',
  zdiffstore: 'z',
  lpush: 'l',
  rpush: 'l',
  lpop: 'l',
  rpop: 'l',
  linsert: 'l',
  lset: 'l',
  lrem: 'l',
  ltrim: 'l',
  sortstore: 'l',
  georadiusstore: 'z',
  geosearchstore: 'z',
  xadd: 't',
  xdel: 't',
  xtrim: 't',
  xsetid: 't',
  'xgroup-create': 't',
  'xgroup-setid': 't',
  'xgroup-destroy': 't',
  'xgroup-createconsumer': 't',
  'xgroup-delconsumer': 't',
  pfadd: '$',
  'json.set': 'd',
  'json.mset': 'd',
  'json.merge': 'd',
  'json.del': 'd',
  'json.clear': 'd',
  'json.toggle': 'd',
  'json.numincrby': 'd',
  'json.nummultby': 'd',
  'json.numpowby': 'd',
  'json.strappend': 'd',
  'json.arrappend': 'd',
  'json.arrinsert': 'd',
  'json.arrpop': 'd',
  'json.arrtrim': 'd',
  del: 'g',
  move_from: 'g',
  move_to: 'g',
  expire: 'g',
  persist: 'g',
  rename_from: 'g',
  rename_to: 'g',
  copy_to: 'g',
  restore: 'g',
  expired: 'x',
  evicted: 'e',
  new: 'n',
  keymiss: 'm',
} as const;

export type EventName = keyof typeof CLASS_OF;

/** All class letters in the order in which Redis prints them. */
const CLASS_LETTERS = 'g$lshzxetdnKEm';
/** The classes that `A` stands for. */
const ALL_CLASSES = 'g$lshzxetd';

/**
 * Normalizes class letters to the canonical order. Returns undefined if `text` has an invalid
 * letter.
 */
export function parseEventClasses(text: string): string | undefined {
  const requested = new Set(text.replaceAll('A', ALL_CLASSES));
  if ([...requested].some((letter) => !CLASS_LETTERS.includes(letter))) return undefined;
  const letters = [...CLASS_LETTERS].filter((letter) => requested.has(letter)).join('');
  return letters.replace(ALL_CLASSES, 'A');
}

export function isEventEnabled(classes: string, event: EventName): boolean {
  if (classes === '') return false;
  const letter = CLASS_OF[event];
  return classes.includes(letter) || (classes.includes('A') && ALL_CLASSES.includes(letter));
}

/** The destination of the keyspace events that commands emit. */
export interface EventSink {
  /** Whether any events are enabled. While this is false, writes can skip all event handling. */
  readonly isOn: boolean;
  /** Whether this event is enabled. */
  wants(event: EventName): boolean;
  /** Publishes an event. Outside a transaction, `rank` orders it among the events of its key. */
  publish(event: EventName, keyspace: KeyspaceNumber, key: Buffer, rank?: Rank): void;
}

export interface WrittenKey {
  readonly keyspace: KeyspaceNumber;
  readonly key: Buffer;
  readonly change: Change;
  /** The event name for a put, if it is not `set`. */
  readonly as?: EventName | undefined;
}

/** Whether a write of this change may cause an event that is enabled. */
export function wantsEventsOf(sink: EventSink, change: Change): boolean {
  if (!sink.isOn) return false;
  if (sink.wants('new') && !isRemoval(change)) return true;
  return eventsOf(change, undefined).some((event) => sink.wants(event));
}

/** Publishes the events for an acknowledged write. */
export function publishWrite(sink: EventSink, written: WrittenKey, outcome: WriteOk): void {
  const { previous, rank } = outcome;
  const { keyspace, key, change, as } = written;
  // RENAME, COPY and RESTORE replace any previous value, so their target always counts as new.
  const isNew = (previous === undefined || as !== undefined) && !isRemoval(change);
  if (isNew) sink.publish('new', keyspace, key, rank);
  for (const event of eventsOf(change, as)) sink.publish(event, keyspace, key, rank);
}

/** Publishes the events for the fields of a hash that the leader has expired. */
export function publishFieldExpiry(
  sink: EventSink,
  { keyspace, key }: Pick<WrittenKey, 'keyspace' | 'key'>,
  expiry: FieldExpiry,
  rank?: Rank,
): void {
  if (expiry === 'expired' || expiry === 'deleted') sink.publish('hexpired', keyspace, key, rank);
  if (expiry === 'deleted') sink.publish('del', keyspace, key, rank);
}

function isRemoval(change: Change): boolean {
  return eventsOf(change, undefined).includes('del');
}

function eventsOf(change: Change, as: EventName | undefined): readonly EventName[] {
  switch (change.kind) {
    case 'put':
      return as === undefined ? eventsOfSet(change.expiresAt) : [as];
    case 'delete':
      return ['del'];
    case 'expire':
      return [change.expiresAt === 0 ? 'persist' : 'expire'];
    case 'edit':
      if (change.name === 'set-if') return eventsOfSet(parseReplacement(change.words)?.expiresAt);
      return [change.name === 'expiry' ? eventOfExpiry(change.words) : EVENT_OF_EDIT[change.name]];
  }
}

function eventsOfSet(expiresAt: PutExpiry | undefined): readonly EventName[] {
  return typeof expiresAt === 'number' && expiresAt > 0 ? ['set', 'expire'] : ['set'];
}

const EVENT_OF_EDIT = {
  add: 'incrby',
  'add-float': 'incrbyfloat',
  append: 'append',
  'set-range': 'setrange',
  'set-bit': 'setbit',
  'bit-field': 'setbit',
} as const satisfies Record<string, EventName>;

/** Returns the keyspace event for an expiry change (see datatypes/expiry.ts). */
function eventOfExpiry([at, ...conditions]: readonly Buffer[]): EventName {
  if (conditions.some((word) => word.toString('latin1') === 'past')) return 'del';
  return at?.toString('latin1') === '0' ? 'persist' : 'expire';
}

/** Returns the keyspace whose events a channel carries, if it carries any. */
export function keyspaceOfEventChannel(channel: string): number | undefined {
  const digits = /^__key(?:space|event)@(\d+)__:/.exec(channel)?.[1];
  return digits === undefined ? undefined : Number(digits);
}
