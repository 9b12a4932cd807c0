// PFADD, PFCOUNT and PFMERGE. A HyperLogLog is a string (datatypes/strings/hyperloglog.ts), but its
// commands run on the leader like those of collections, so that concurrent additions are never
// lost.

import { afterSteps, type MaybeSteps, type Steps } from '../../../parts/datatypes/steps.ts';
import {
  addToDense,
  cachedCount,
  isDense,
  isHyperLogLog,
  REGISTER_COUNT,
  Registers,
  sparseRuns,
  withCachedCount,
} from '../../../parts/datatypes/strings/hyperloglog.ts';
import { type CollectionKeys, onLeader } from '../access/collection-keys.ts';
import type { Call } from '../call.ts';
import { commandGroup, NO_KEYS } from '../command.ts';
import { allKeys, oneKey } from '../key-specs.ts';
import { error, errorWithBytes, OK, type Refused, type Reply, simple } from '../replies/reply.ts';
import { ADDITION, KEYLESS, KEYS_ON_LEADER, ONE_KEY_ON_LEADER } from '../trait-families.ts';

const NOT_A_HYPERLOGLOG = error('WRONGTYPE Key is not a valid HyperLogLog string value.');
const CORRUPT = error('INVALIDOBJ Corrupted HLL object detected');
/** The self-test compares the estimate with the truth at each power of ten up to this number. */
const SELF_TEST_COUNT = 10_000;
/** Six times the standard error. */
const SELF_TEST_ERROR_MAX = (6 * 1.04) / Math.sqrt(REGISTER_COUNT);
/** Merging this many dense values takes about a millisecond. */
const KEYS_PER_STEP = 16;

export const HYPERLOGLOG_COMMANDS = commandGroup('hyperloglog', [
  {
    name: 'pfadd',
    arity: -2,
    flags: 'write denyoom fast',
    keys: oneKey('RW insert'),
    traits: ADDITION,
    syntax: 'key [element [element ...]]',
    summary: 'Adds elements to a HyperLogLog; returns 1 if its estimate may have changed.',
    since: '2.8.9',
    complexity: 'O(1) for each element',
    run: onLeader(add),
  },
  {
    name: 'pfcount',
    arity: -2,
    flags: 'readonly',
    keys: { ...allKeys('RW access'), notes: 'The key is written too, since it caches the count' },
    traits: { ...KEYS_ON_LEADER, pausesAsWrite: true },
    syntax: 'key [key ...]',
    summary: 'Estimates the number of distinct elements in the union of HyperLogLogs.',
    since: '2.8.9',
    complexity: 'O(N) for N keys',
    run: onLeader(count),
  },
  {
    name: 'pfmerge',
    arity: -2,
    flags: 'write denyoom',
    keys: {
      ...allKeys(''),
      parts: [oneKey('RW access insert'), { ...allKeys('RO access'), first: 2 }],
    },
    traits: KEYS_ON_LEADER,
    syntax: 'destkey [sourcekey [sourcekey ...]]',
    summary: 'Adds the elements of other HyperLogLogs to a HyperLogLog.',
    since: '2.8.9',
    complexity: 'O(N) for N keys',
    run: onLeader(merge),
  },
  {
    name: 'pfdebug',
    arity: 3,
    flags: 'write denyoom admin',
    keys: { ...oneKey('RW access'), first: 2, last: 2 },
    traits: ONE_KEY_ON_LEADER,
    syntax: '<GETREG | DECODE | ENCODING | TODENSE> key',
    summary: 'Shows or changes the encoding of a HyperLogLog.',
    since: '2.8.9',
    run: onLeader(debug),
  },
  {
    name: 'pfselftest',
    arity: 1,
    flags: 'admin',
    keys: NO_KEYS,
    traits: KEYLESS,
    summary: 'Checks the encodings and the accuracy of HyperLogLogs.',
    since: '2.8.9',
    run: selfTest,
  },
]);

function add({ args, environment }: Call, keys: CollectionKeys): Reply {
  const [, key, ...elements] = args as readonly [Buffer, Buffer, ...Buffer[]];
  const old = keys.updateString(key);
  if (old !== undefined && !isHyperLogLog(old)) return NOT_A_HYPERLOGLOG;
  let value: Buffer | undefined;
  if (old !== undefined && isDense(old)) value = addToDense(old, elements);
  else {
    const registers = new Registers();
    if (old !== undefined && !registers.merge(old)) return CORRUPT;
    const hasChanged = elements.filter((element) => registers.add(element)).length > 0;
    const { sparseHyperLogLogBytes } = environment.settings.encodingLimits;
    if (hasChanged || old === undefined) value = registers.encode(old, sparseHyperLogLogBytes);
  }
  if (value === undefined) return 0;
  keys.putString(key, value, 'keep');
  keys.publish('pfadd', key);
  return 1;
}

function count({ args }: Call, keys: CollectionKeys): MaybeSteps<Reply> {
  const key = args[1] as Buffer;
  if (args.length > 2) {
    return afterSteps(unite(args.slice(1), keys), (union): Reply => {
      return 'refused' in union ? union.refused : union.registers.count();
    });
  }
  const value = keys.readString(key);
  if (value === undefined) return 0;
  if (!isHyperLogLog(value)) return NOT_A_HYPERLOGLOG;
  const cached = cachedCount(value);
  if (cached !== undefined) return cached;
  const registers = new Registers();
  if (!registers.merge(value)) return CORRUPT;
  const estimate = registers.count();
  keys.putString(key, withCachedCount(value, estimate), 'keep');
  return estimate;
}

function* merge({ args, environment }: Call, keys: CollectionKeys): Steps<Reply> {
  const key = args[1] as Buffer;
  const union = yield* unite(args.slice(1), keys);
  if ('refused' in union) return union.refused;
  const sparseBytesMax = union.hasDense
    ? 0
    : environment.settings.encodingLimits.sparseHyperLogLogBytes;
  keys.putString(key, union.registers.encode(keys.updateString(key), sparseBytesMax), 'keep');
  keys.publish('pfadd', key);
  return OK;
}

interface Union {
  readonly registers: Registers;
  readonly hasDense: boolean;
}

function* unite(names: readonly Buffer[], keys: CollectionKeys): Steps<Union | Refused> {
  const registers = new Registers();
  let hasDense = false;
  for (const [index, key] of names.entries()) {
    if (index > 0 && index % KEYS_PER_STEP === 0) yield;
    const value = keys.readString(key);
    if (value === undefined) continue;
    if (!isHyperLogLog(value)) return { refused: NOT_A_HYPERLOGLOG };
    if (!registers.merge(value)) return { refused: CORRUPT };
    hasDense ||= isDense(value);
  }
  return { registers, hasDense };
}

function debug({ args }: Call, keys: CollectionKeys): Reply {
  const [, word, key] = args as readonly [Buffer, Buffer, Buffer];
  const value = keys.updateString(key);
  if (value === undefined) return error('ERR The specified key does not exist');
  if (!isHyperLogLog(value)) return NOT_A_HYPERLOGLOG;
  const action = word.toString('latin1').toLowerCase();
  if (action === 'encoding') return simple(isDense(value) ? 'dense' : 'sparse');
  if (action === 'decode') {
    if (isDense(value)) return error('ERR HLL encoding is not sparse');
    const runs = [...sparseRuns(value)].map(({ rank, length, isLong }) => {
      return rank > 0 ? `v:${rank},${length}` : `${isLong ? 'Z' : 'z'}:${length}`;
    });
    return runs.join(' ');
  }
  if (action !== 'getreg' && action !== 'todense') {
    return errorWithBytes(`ERR Unknown PFDEBUG subcommand '${word.toString('latin1')}'`);
  }
  const registers = new Registers();
  if (!registers.merge(value)) return CORRUPT;
  if (!isDense(value)) {
    const dense = registers.encode(value, 0);
    const cached = cachedCount(value);
    keys.putString(key, cached === undefined ? dense : withCachedCount(dense, cached), 'keep');
  }
  return action === 'getreg' ? [...registers.ranks] : Number(!isDense(value));
}

function selfTest({ environment }: Call): Reply {
  const registers = new Registers();
  const prefix = environment.random.u32();
  for (let added = 0, total = 1; total <= SELF_TEST_COUNT; total *= 10) {
    while (added < total) registers.add(Buffer.from(`${prefix}:${added++}`));
    const estimates = [0, Number.POSITIVE_INFINITY].map((sparseBytesMax) => {
      const decoded = new Registers();
      decoded.merge(registers.encode(undefined, sparseBytesMax));
      return Number(decoded.count());
    });
    if (estimates[0] !== estimates[1]) return error('TESTFAILED dense/sparse disagree');
    const deviation = Math.abs((estimates[0] as number) - total);
    if (deviation > Math.ceil(total * SELF_TEST_ERROR_MAX)) {
      return error(`TESTFAILED Too big error. card:${total} abserr:${deviation}`);
    }
  }
  return OK;
}
