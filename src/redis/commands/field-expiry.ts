// The commands of hashes that name their fields after the word FIELDS: HEXPIRE, HTTL and their
// variants, HPERSIST, HGETEX, HSETEX and HGETDEL. Replies and errors are those of Redis 8.
//
// No handler meets a field whose time has passed, because the leader expires such fields before it
// reads the key (leader/maintenance/expire-fields.ts).

import { FIELD_EXPIRY_MAX, type Field } from '../../parts/datatypes/expiring-fields.ts';
import { EXPIRY_CONDITIONS } from '../../parts/datatypes/expiry.ts';
import { Hash } from '../../parts/datatypes/hashes.ts';
import { collectRanges, type Steps, stepsOf, sumOverBatches } from '../../parts/datatypes/steps.ts';
import { type CollectionKeys, onLeader, throwReply } from './access/collection-keys.ts';
import { fail, optionOf, parseAtLeast, parseInteger } from './arguments.ts';
import type { Call, Transaction } from './call.ts';
import { commandGroup, type Row } from './command.ts';
import { EXPIRIES, type ExpiryUnit, invalidExpireTime, UNIT_OF_OPTION, UNITS } from './expiry.ts';
import { oneKey } from './key-specs.ts';
import type { EventName } from './keyspace-events.ts';
import { elementsOf, elementsReply } from './replies/elements-reply.ts';
import { errorWithBytes, type Reply } from './replies/reply.ts';
import { ONE_KEY_ON_LEADER } from './trait-families.ts';

/** The replies for a single field. */
const NO_FIELD = -2;
const NO_EXPIRY = -1;
const NOT_MET = 0;
const CHANGED = 1;
const DELETED = 2;

/** Returns a cluster time. */
function parseTime(call: Call, word: Buffer, unit: ExpiryUnit): number {
  const given = parseInteger(word);
  if (given < 0) fail('invalid expire time, must be >= 0');
  const ms = (unit.isSeconds ? 1_000 * given : given) + originOf(call, unit);
  return ms <= FIELD_EXPIRY_MAX ? ms : throwReply(invalidExpireTime(call.command.name));
}

/** Returns the cluster time from which the times in this unit count. */
function originOf(call: Call, { isAbsolute }: ExpiryUnit): number {
  return isAbsolute ? call.environment.timeLeadMs : nowOf(call);
}

function nowOf({ transaction }: Call): number {
  return Math.floor((transaction as Transaction).keys.view().nowMs);
}

/** Parses `key FIELDS numfields field …`. */
function parseOnlyFields({ args }: Call): readonly Buffer[] {
  if (optionOf(args[2]) !== 'fields') {
    fail('Mandatory argument FIELDS is missing or not at the right position');
  }
  const count = parseAtLeast(args[3], 1, 'Number of fields must be a positive integer');
  if (count === args.length - 4) return args.slice(4);
  return fail('The `numfields` parameter must match the number of arguments');
}

interface Syntax {
  readonly from: number;
  /** The number of words for each field. */
  readonly width: number;
  /** Returns the number of fields after the word FIELDS at this index. */
  parseCount(at: number): number;
  /** Returns the number of words that the option has, or undefined for an unknown option. */
  parseOption(option: string, at: number): number | undefined;
}

/** Parses options, among which `FIELDS numfields …` may stand anywhere. Returns its words. */
function parseFields({ args }: Call, syntax: Syntax): readonly Buffer[] {
  let words: readonly Buffer[] | undefined;
  for (let at = syntax.from; at < args.length;) {
    const option = optionOf(args[at]);
    if (option !== 'fields') {
      at += syntax.parseOption(option, at) ?? failUnknown(args[at] as Buffer);
      continue;
    }
    if (words !== undefined) fail('FIELDS keyword specified multiple times');
    const end = at + 2 + syntax.width * syntax.parseCount(at);
    if (end > args.length) fail('wrong number of arguments');
    words = args.slice(at + 2, end);
    at = end;
  }
  return words ?? fail('missing FIELDS argument');
}

function failUnknown(word: Buffer): never {
  return throwReply(errorWithBytes(`ERR unknown argument: ${word.toString('latin1')}`));
}

/** Parses the arguments of HGETEX, whose `flag` is PERSIST, or of HSETEX, where it is KEEPTTL. */
function parseTimedFields(call: Call, flag: 'persist' | 'keepttl') {
  const { args, command } = call;
  const isSet = flag === 'keepttl';
  let expiry: number | typeof flag | undefined;
  let condition: string | undefined;
  /** Valkey also has conditions on the key. */
  let keyCondition: string | undefined;
  const words = parseFields(call, {
    from: 2,
    width: isSet ? 2 : 1,
    parseCount(at) {
      if (at + 1 === args.length) fail(`wrong number of arguments for '${command.name}' command`);
      return parseAtLeast(args[at + 1], 1, 'invalid number of fields');
    },
    parseOption(option, at) {
      if (isSet && (option === 'fnx' || option === 'fxx')) {
        if (condition !== undefined) fail('Only one of FXX or FNX arguments can be specified');
        condition = option;
        return 1;
      }
      if (isSet && (option === 'nx' || option === 'xx')) {
        if ((keyCondition ??= option) !== option) fail('syntax error');
        return 1;
      }
      const unit = UNIT_OF_OPTION.get(option);
      if (unit === undefined && option !== flag) return undefined;
      if (expiry !== undefined) {
        fail(`Only one of EX, PX, EXAT, PXAT or ${flag.toUpperCase()} arguments can be specified`);
      }
      expiry = unit ? parseTime(call, args[at + 1] ?? fail('missing expire time'), unit) : flag;
      return unit ? 2 : 1;
    },
  });
  return { words, expiry, condition, keyCondition };
}

function open(call: Call, keys: CollectionKeys, how: 'read' | 'update'): Hash | undefined {
  const collection = keys[how](call.args[1] as Buffer, 'hash');
  return collection && new Hash(collection, call.environment.settings.encodingLimits);
}

/** Replies with `visit` of each field that exists, and with `missing` for any other name. */
function* visitFields(
  call: Call,
  { hash, names, missing }: { hash: Hash | undefined; names: readonly Buffer[]; missing: Reply },
  visit: (field: Field, hash: Hash) => Reply,
): Steps<Reply> {
  const replies = yield* collectRanges(names.length, (start, end) => {
    const batch = names.slice(start, end);
    hash?.prefetch(batch);
    return batch.map((name) => {
      const field = hash?.find(name);
      return field === undefined ? missing : visit(field, hash as Hash);
    });
  });
  return yield* stepsOf(elementsReply(call, elementsOf('array', replies)));
}

/** Gives a field an expiry, and returns the event for that. A time in the past deletes it. */
function expireField(call: Call, hash: Hash, field: Field, expiresAt: number): EventName {
  const isPast = expiresAt <= nowOf(call);
  if (isPast) hash.delete(field.key);
  else hash.set(field.key, field.value, expiresAt);
  return isPast ? 'hdel' : 'hexpire';
}

function publish(call: Call, keys: CollectionKeys, event: EventName | undefined): void {
  if (event !== undefined) keys.publish(event, call.args[1] as Buffer);
}

function* setExpiries(call: Call, keys: CollectionKeys, unit: ExpiryUnit): Steps<Reply> {
  const { args } = call;
  const hash = open(call, keys, 'update');
  const expiresAt = parseTime(call, args[2] as Buffer, unit);
  const conditions = new Set<string>();
  const names = parseFields(call, {
    from: 3,
    width: 1,
    parseCount(at) {
      if (at + 2 >= args.length) fail('FIELDS requires at least numfields and one field argument');
      return parseAtLeast(args[at + 1], 1, 'Parameter `numFields` should be greater than 0');
    },
    parseOption(option) {
      if (!EXPIRY_CONDITIONS.has(option)) return undefined;
      conditions.add(option);
      return 1;
    },
  });
  if (conditions.size > 1) fail('Multiple condition flags specified');
  const isMet = EXPIRY_CONDITIONS.get([...conditions].join());
  let event: EventName | undefined;
  const reply = yield* visitFields(call, { hash, names, missing: NO_FIELD }, (field, hash) => {
    if (isMet?.(field.expiresAt ?? 0, expiresAt) === false) return NOT_MET;
    event = expireField(call, hash, field, expiresAt);
    return event === 'hdel' ? DELETED : CHANGED;
  });
  publish(call, keys, event);
  return reply;
}

function getExpiries(call: Call, keys: CollectionKeys, unit: ExpiryUnit): Steps<Reply> {
  const hash = open(call, keys, 'read');
  const names = parseOnlyFields(call);
  return visitFields(call, { hash, names, missing: NO_FIELD }, ({ expiresAt }) => {
    if (expiresAt === undefined) return NO_EXPIRY;
    const ms = expiresAt - originOf(call, unit);
    return unit.isSeconds ? Math.ceil(ms / 1_000) : ms;
  });
}

function* persist(call: Call, keys: CollectionKeys): Steps<Reply> {
  const hash = open(call, keys, 'update');
  const names = parseOnlyFields(call);
  let event: EventName | undefined;
  const reply = yield* visitFields(call, { hash, names, missing: NO_FIELD }, (field, hash) => {
    if (field.expiresAt === undefined) return NO_EXPIRY;
    hash.set(field.key, field.value);
    event = 'hpersist';
    return CHANGED;
  });
  publish(call, keys, event);
  return reply;
}

function* getAndDelete(call: Call, keys: CollectionKeys): Steps<Reply> {
  const hash = open(call, keys, 'update');
  const names = parseOnlyFields(call);
  let event: EventName | undefined;
  const reply = yield* visitFields(call, { hash, names, missing: null }, ({ key, value }, hash) => {
    hash.delete(key);
    event = 'hdel';
    return value;
  });
  publish(call, keys, event);
  return reply;
}

function* getAndExpire(call: Call, keys: CollectionKeys): Steps<Reply> {
  const hash = open(call, keys, 'update');
  const { words: names, expiry } = parseTimedFields(call, 'persist');
  let event: EventName | undefined;
  const reply = yield* visitFields(call, { hash, names, missing: null }, (field, hash) => {
    if (typeof expiry === 'number') event = expireField(call, hash, field, expiry);
    else if (expiry === 'persist' && field.expiresAt !== undefined) {
      hash.set(field.key, field.value);
      event = 'hpersist';
    }
    return field.value;
  });
  publish(call, keys, event);
  return reply;
}

function* setAndExpire(call: Call, keys: CollectionKeys): Steps<Reply> {
  const { words, expiry, condition, keyCondition } = parseTimedFields(call, 'keepttl');
  const key = call.args[1] as Buffer;
  const fields: Field[] = [];
  for (let at = 0; at < words.length; at += 2)
    fields.push({ key: words[at]!, value: words[at + 1]! });
  const old = open(call, keys, 'update');
  if (keyCondition === (old === undefined ? 'xx' : 'nx')) return 0;
  if (condition !== undefined) {
    const found = yield* sumOverBatches(fields, (batch) => {
      const values = old?.getAll(batch.map((field) => field.key)) ?? [];
      return values.filter((value) => value !== undefined).length;
    });
    if (found !== (condition === 'fxx' ? fields.length : 0)) return 0;
  }
  const hash = old ?? new Hash(keys.create(key, 'hash'), call.environment.settings.encodingLimits);
  let event: EventName | undefined;
  yield* sumOverBatches(fields, (batch) => {
    if (expiry === undefined) return hash.setAll(batch);
    if (batch.length > 1) hash.prefetch(batch.map((field) => field.key));
    for (const field of batch) {
      if (typeof expiry === 'number') event = expireField(call, hash, field, expiry);
      else hash.set(field.key, field.value, hash.find(field.key)?.expiresAt);
    }
    return 0;
  });
  keys.publish('hset', key);
  publish(call, keys, event);
  // As in Redis, a new hash whose fields had a time in the past has existed for a moment.
  if (old === undefined && hash.size === 0) keys.publish('del', key);
  return 1;
}

const FIELDS = 'FIELDS numfields field [field ...]';
const WRITE = {
  arity: -5,
  flags: 'write fast',
  keys: oneKey('RW update'),
  syntax: `key ${FIELDS}`,
  since: '7.4.0',
  complexity: 'O(log N) for each field',
} as const;

function expireRow(name: string, time: string, unit: ExpiryUnit): Row {
  return {
    ...WRITE,
    name,
    arity: -6,
    traits: ONE_KEY_ON_LEADER,
    syntax: `key ${time} [NX | XX | GT | LT] ${FIELDS}`,
    summary: `Sets the expiry of fields in ${time}; a time in the past deletes them.`,
    run: onLeader((call, keys) => setExpiries(call, keys, unit)),
  };
}

function timeToLiveRow(name: string, resultText: string, unit: ExpiryUnit): Row {
  return {
    ...WRITE,
    name,
    flags: 'readonly fast',
    keys: oneKey('RO access'),
    traits: ONE_KEY_ON_LEADER,
    tips: unit.isAbsolute ? '' : 'nondeterministic_output',
    summary: `Returns ${resultText}; -1 for a field without one, -2 for a missing field.`,
    run: onLeader((call, keys) => getExpiries(call, keys, unit)),
  };
}

export const FIELD_EXPIRY_COMMANDS = commandGroup('hash', [
  expireRow('hexpire', 'seconds', UNITS.ex),
  expireRow('hpexpire', 'milliseconds', UNITS.px),
  expireRow('hexpireat', 'unix-seconds', UNITS.exat),
  expireRow('hpexpireat', 'unix-milliseconds', UNITS.pxat),
  timeToLiveRow('httl', 'the time to live of fields in seconds', UNITS.ex),
  timeToLiveRow('hpttl', 'the time to live of fields in milliseconds', UNITS.px),
  timeToLiveRow('hexpiretime', 'the expiry of fields in Unix seconds', UNITS.exat),
  timeToLiveRow('hpexpiretime', 'the expiry of fields in Unix milliseconds', UNITS.pxat),
  {
    ...WRITE,
    name: 'hpersist',
    traits: ONE_KEY_ON_LEADER,
    summary: 'Removes the expiry of fields.',
    run: onLeader(persist),
  },
  {
    ...WRITE,
    name: 'hgetdel',
    keys: oneKey('RW access delete'),
    traits: ONE_KEY_ON_LEADER,
    summary: 'Returns the values of fields, and deletes the fields.',
    since: '8.0.0',
    run: onLeader(getAndDelete),
  },
  {
    ...WRITE,
    name: 'hgetex',
    keys: oneKey('RW access update'),
    traits: ONE_KEY_ON_LEADER,
    syntax: `key [${EXPIRIES} | PERSIST] ${FIELDS}`,
    summary: 'Returns the values of fields, and may set or remove their expiry.',
    since: '8.0.0',
    run: onLeader(getAndExpire),
  },
  {
    ...WRITE,
    name: 'hsetex',
    arity: -6,
    flags: 'write denyoom fast',
    traits: ONE_KEY_ON_LEADER,
    syntax:
      `key [NX | XX] [FNX | FXX] [${EXPIRIES} | KEEPTTL] ` +
      'FIELDS numfields field value [field value ...]',
    summary: 'Sets fields with their expiry, if none or all of them exist with FNX or FXX.',
    since: '8.0.0',
    run: onLeader(setAndExpire),
  },
]);
