// The commands of hashes. datatypes/hashes.ts has the semantics, and field-expiry.ts further rows.

import { integer64, isInteger64, parseShortInteger } from '../../base/integer64.ts';
import { Hash } from '../../parts/datatypes/hashes.ts';
import { afterSteps, applyInBatches, type MaybeSteps } from '../../parts/datatypes/steps.ts';
import {
  formatLongDouble,
  parseLongDouble,
  sumOf,
} from '../../parts/datatypes/strings/long-double.ts';
import type { Entry } from '../../parts/datatypes/tree/node.ts';
import { type EntryReader, keyAt, valueAt } from '../../parts/datatypes/tree/tree.ts';
import { type CollectionKeys, onLeader } from './access/collection-keys.ts';
import { fail, parseBigInteger } from './arguments.ts';
import type { Call } from './call.ts';
import { commandGroup } from './command.ts';
import { scanElements } from './element-scan.ts';
import { oneKey } from './key-specs.ts';
import { sampleElements } from './random-elements.ts';
import { type Elements, elementsReply } from './replies/elements-reply.ts';
import { encodeEntries, type ListedPart } from './replies/encoded-entries.ts';
import { map, OK, type Reply } from './replies/reply.ts';
import {
  ELEMENT_LISTING,
  ELEMENT_UPDATE,
  MERGEABLE_ADDITION,
  MERGEABLE_UPDATE,
  ONE_KEY_ON_LEADER,
  RANDOM_READ,
} from './trait-families.ts';

type Args = readonly [name: Buffer, key: Buffer, field: Buffer, value: Buffer];

const READ = {
  flags: 'readonly fast',
  keys: oneKey('RO access'),
  since: '2.0.0',
};
const READ_MANY = {
  ...READ,
  flags: 'readonly',
  complexity: 'O(log N + M) for M returned fields',
};
const READ_ALL = { ...READ_MANY, arity: 2, syntax: 'key', tips: 'nondeterministic_output_order' };
const PER_FIELD = 'O(log N) for each field';
const WRITE = {
  flags: 'write denyoom fast',
  since: '2.0.0',
  complexity: PER_FIELD,
};
const SET_FIELDS = {
  ...WRITE,
  arity: -4,
  keys: oneKey('RW update'),
  syntax: 'key field value [field value ...]',
};
const INCREMENT = {
  ...WRITE,
  arity: 4,
  keys: oneKey('RW access update'),
  syntax: 'key field increment',
};

function readHash({ args }: Call, keys: CollectionKeys): Hash | undefined {
  const collection = keys.read(args[1] as Buffer, 'hash');
  return collection && new Hash(collection);
}

function readField(call: Call, keys: CollectionKeys): Buffer | undefined {
  return readHash(call, keys)?.get(call.args[2] as Buffer);
}

class Listing implements Elements {
  readonly shape: Elements['shape'];
  readonly #hash: Hash;
  readonly #replyOf: EntryReader<Reply>;

  constructor(hash: Hash, shape: Elements['shape'], replyOf: EntryReader<Reply>) {
    this.shape = shape;
    this.#hash = hash;
    this.#replyOf = replyOf;
  }

  get count(): number {
    return this.#hash.size;
  }

  slice(start: number, end: number): Reply[] {
    return this.#hash.map(start, end, this.#replyOf);
  }
}

/** Returns the handler of a command that lists all entries. */
function listing(part: ListedPart, replyOf: EntryReader<Reply>) {
  const shape = part === 'entries' ? 'map' : 'array';
  const empty = shape === 'map' ? map([]) : [];
  return onLeader((call, keys) => {
    const collection = keys.read(call.args[1] as Buffer, 'hash');
    if (collection === undefined) return empty;
    const encoded = encodeEntries(call, collection, part);
    return encoded ?? elementsReply(call, new Listing(new Hash(collection), shape, replyOf));
  });
}

function openForWriting({ args, environment }: Call, keys: CollectionKeys): Hash {
  return new Hash(
    keys.updateOrCreate(args[1] as Buffer, 'hash'),
    environment.settings.encodingLimits,
  );
}

/** Returns the number of new fields. */
function setFields(call: Call, keys: CollectionKeys): MaybeSteps<number> {
  const { args, command } = call;
  if (args.length % 2 === 1) fail(`wrong number of arguments for '${command.name}' command`);
  const entries = new Array<Entry>(args.length / 2 - 1);
  for (let at = 0; at < entries.length; at++) {
    entries[at] = { key: args[2 * at + 2]!, value: args[2 * at + 3]! };
  }
  const hash = openForWriting(call, keys);
  keys.publish('hset', args[1] as Buffer);
  return applyInBatches(hash, hash.setAll, entries);
}

function setIfAbsent(call: Call, keys: CollectionKeys): Reply {
  const [, key, field, value] = call.args as Args;
  const hash = openForWriting(call, keys);
  if (hash.get(field) !== undefined) return 0;
  hash.set(field, value);
  keys.publish('hset', key);
  return 1;
}

function deleteFields({ args }: Call, keys: CollectionKeys): MaybeSteps<Reply> {
  const key = args[1] as Buffer;
  const collection = keys.update(key, 'hash');
  if (collection === undefined) return 0;
  const hash = new Hash(collection);
  return keys.publishIfAny('hdel', key, applyInBatches(hash, hash.deleteAll, args.slice(2)));
}

function addInteger(call: Call, keys: CollectionKeys): Reply {
  const [, key, field, increment] = call.args as Args;
  const added = parseShortInteger(increment) ?? parseBigInteger(increment);
  const hash = openForWriting(call, keys);
  const found = hash.find(field);
  const old = found === undefined ? 0 : (parseShortInteger(found.value) ?? integer64(found.value));
  if (old === undefined) fail('hash value is not an integer');
  const areShort = typeof old === 'number' && typeof added === 'number';
  const sum = areShort ? old + added : BigInt(old) + BigInt(added);
  if (!isInteger64(sum)) fail('increment or decrement would overflow');
  hash.setSum(field, Buffer.from(String(sum), 'latin1'), found?.expiresAt);
  keys.publish('hincrby', key);
  return sum;
}

function addFloat(call: Call, keys: CollectionKeys): Reply {
  const [, key, field, increment] = call.args as Args;
  const added = parseLongDouble(increment.toString('latin1'));
  if (added === undefined) fail('value is not a valid float');
  if (added === 'infinite') fail('value is NaN or Infinity');
  const hash = openForWriting(call, keys);
  const found = hash.find(field);
  const old = parseLongDouble(found?.value.toString('latin1') ?? '0');
  if (old === undefined) fail('hash value is not a float');
  const sum = sumOf(old, added);
  if (sum === 'infinite') fail('increment would produce NaN or Infinity');
  const value = Buffer.from(formatLongDouble(sum), 'latin1');
  hash.setSum(field, value, found?.expiresAt);
  keys.publish('hincrbyfloat', key);
  return value;
}

const replyOk = () => OK;
const fieldOf = ({ key }: Entry) => key;
const valueIn = ({ value }: Entry) => value;

export const HASH_COMMANDS = commandGroup('hash', [
  {
    ...SET_FIELDS,
    name: 'hset',
    traits: MERGEABLE_UPDATE,
    summary: 'Sets fields of a hash, and returns how many are new.',
    run: onLeader(setFields),
  },
  {
    ...SET_FIELDS,
    name: 'hmset',
    traits: MERGEABLE_UPDATE,
    summary: 'Sets fields of a hash.',
    run: onLeader((call, keys) => afterSteps(setFields(call, keys), replyOk)),
  },
  {
    ...WRITE,
    name: 'hsetnx',
    arity: 4,
    keys: oneKey('RW insert'),
    traits: ELEMENT_UPDATE,
    syntax: 'key field value',
    summary: 'Sets a field unless it exists.',
    run: onLeader(setIfAbsent),
  },
  {
    ...WRITE,
    name: 'hdel',
    arity: -3,
    flags: 'write fast',
    keys: oneKey('RW delete'),
    traits: MERGEABLE_UPDATE,
    syntax: 'key field [field ...]',
    summary: 'Deletes fields, and the key with its last field.',
    run: onLeader(deleteFields),
  },
  {
    ...INCREMENT,
    name: 'hincrby',
    traits: MERGEABLE_ADDITION,
    summary: 'Adds to the integer in a field, and returns the sum.',
    run: onLeader(addInteger),
  },
  {
    ...INCREMENT,
    name: 'hincrbyfloat',
    traits: MERGEABLE_ADDITION,
    summary: 'Adds to the float in a field, and returns the sum.',
    since: '2.6.0',
    run: onLeader(addFloat),
  },
  {
    ...READ,
    name: 'hget',
    arity: 3,
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key field',
    summary: 'Returns the value of a field.',
    complexity: PER_FIELD,
    run: onLeader((call, keys) => readField(call, keys) ?? null),
  },
  {
    ...READ,
    name: 'hmget',
    arity: -3,
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key field [field ...]',
    summary: 'Returns the values of several fields.',
    complexity: PER_FIELD,
    run: onLeader((call, keys) => {
      const fields = call.args.slice(2);
      const hash = readHash(call, keys);
      const slice = (start: number, end: number) => {
        const wanted = fields.slice(start, end);
        const values = hash?.getAll(wanted);
        return wanted.map((_, index) => values?.[index] ?? null);
      };
      return elementsReply(call, { shape: 'array', count: fields.length, slice });
    }),
  },
  {
    ...READ,
    name: 'hexists',
    arity: 3,
    keys: oneKey('RO'),
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key field',
    summary: 'Returns whether a field exists.',
    complexity: PER_FIELD,
    run: onLeader((call, keys) => (readField(call, keys) === undefined ? 0 : 1)),
  },
  {
    ...READ,
    name: 'hstrlen',
    arity: 3,
    keys: oneKey('RO'),
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key field',
    summary: 'Returns the length of the value of a field.',
    since: '3.2.0',
    complexity: PER_FIELD,
    run: onLeader((call, keys) => readField(call, keys)?.length ?? 0),
  },
  {
    ...READ,
    name: 'hlen',
    arity: 2,
    keys: oneKey('RO'),
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key',
    summary: 'Returns the number of fields.',
    run: onLeader((call, keys) => readHash(call, keys)?.size ?? 0),
  },
  {
    ...READ_ALL,
    name: 'hgetall',
    traits: ELEMENT_LISTING,
    summary: 'Returns all fields with their values.',
    run: listing('entries', (entry, skipped) => [entry.key(skipped), entry.value()]),
  },
  {
    ...READ_ALL,
    name: 'hkeys',
    traits: ELEMENT_LISTING,
    summary: 'Returns all fields.',
    run: listing('names', keyAt),
  },
  {
    ...READ_ALL,
    name: 'hvals',
    traits: ELEMENT_LISTING,
    summary: 'Returns the values of all fields.',
    run: listing('values', valueAt),
  },
  {
    ...READ_MANY,
    name: 'hrandfield',
    arity: -2,
    traits: RANDOM_READ,
    tips: 'nondeterministic_output',
    syntax: 'key [count [WITHVALUES]]',
    summary: 'Returns random fields, which may repeat if the count is negative.',
    since: '6.2.0',
    complexity: PER_FIELD,
    run: onLeader((call, keys) => {
      const open = () => readHash(call, keys);
      const values = { option: 'withvalues', of: valueIn };
      return sampleElements(call, { open, nameOf: fieldOf, values });
    }),
  },
  {
    ...READ_MANY,
    name: 'hscan',
    arity: -3,
    traits: ONE_KEY_ON_LEADER,
    tips: 'nondeterministic_output',
    syntax: 'key cursor [MATCH pattern] [COUNT count] [NOVALUES]',
    summary: 'Returns the next fields and values of an iteration.',
    since: '2.8.0',
    run: onLeader((call, keys) => {
      return scanElements(call.args, {
        open: () => readHash(call, keys),
        nameOf: fieldOf,
        values: { omittedBy: 'novalues', of: valueIn },
      });
    }),
  },
]);
