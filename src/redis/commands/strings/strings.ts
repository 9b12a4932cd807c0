// GET, SET, MGET, MSET and STRLEN.
//
// A Redis reply has room for one value only. If a key has several siblings, these commands return
// the newest. In a keyspace with a merge function they return the merged value, or an error if the
// merge failed, because the owner of such a keyspace relies on every sibling being counted.

import { integer64, parseShortInteger } from '../../../base/integer64.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import type {
  Change,
  GetOutcome,
  PutExpiry,
  WriteOutcome,
} from '../../../dynamo/protocol/request.ts';
import { type Comparison, isComparison } from '../../../parts/datatypes/strings/comparisons.ts';
import { holdsCollection, KeyAccess, newestOf, readErrorReply } from '../access/key-access.ts';
import { ManyKeys } from '../access/many-keys.ts';
import { hasWord, optionOf } from '../arguments.ts';
import type { Call } from '../call.ts';
import { commandGroup } from '../command.ts';
import {
  EXPIRIES,
  type ExpiryUnit,
  expiryTime,
  invalidExpireTime,
  UNIT_OF_OPTION,
} from '../expiry.ts';
import { allKeys, oneKey } from '../key-specs.ts';
import { readProperty } from '../keys/key-properties.ts';
import { wordAt } from '../logged-words.ts';
import {
  isFailedWrite,
  SYNTAX_ERROR,
  WRONG_TYPE,
  writeFailedReply,
} from '../replies/error-replies.ts';
import { error, OK, type Refused, type Reply } from '../replies/reply.ts';
import { STRING_OVERWRITE, STRING_READ, TIME_SLICED } from '../trait-families.ts';
import type { Order } from '../traits.ts';
import { COMPARISONS_SYNTAX, compareAndSet, routesItself } from './compare-and-set.ts';

/** With these options, SET depends on the previous value. */
const DEPENDENT_OPTIONS = ['nx', 'xx', 'get', 'keepttl', 'ifeq'];

const SET_NOTES = 'With GET, the previous value is returned, so the key is also read';

export const STRING_COMMANDS = commandGroup('string', [
  {
    name: 'get',
    arity: 2,
    flags: 'readonly fast',
    keys: oneKey('RO access'),
    traits: { ...STRING_READ, instantRead: 'value', fastPath: 'read' },
    syntax: 'key',
    summary: 'Returns the value of a key, or the newest of several siblings.',
    since: '1.0.0',
    run(call) {
      return new KeyAccess(call).readThen(call.args[1] as Buffer, valueReply);
    },
  },
  {
    name: 'set',
    arity: -3,
    flags: 'write denyoom',
    keys: { ...oneKey('RW access update variable_flags', SET_NOTES), accessOf: accessOfSet },
    traits: {
      ...STRING_OVERWRITE,
      order: orderOfSet,
      isMergeable: isMergeableSet,
      fastPath: 'write',
    },
    syntax: `key value [NX | XX | ${COMPARISONS_SYNTAX}] [GET] [${EXPIRIES} | KEEPTTL]`,
    summary: 'Sets the value of a key; acknowledged once W replicas have it on disk.',
    since: '1.0.0',
    run(call) {
      const { args } = call;
      const [, key, value] = args as readonly [Buffer, Buffer, Buffer];
      const keys = new KeyAccess(call);
      if (args.length === 3) {
        return keys.writeThen(key, { kind: 'put', value, expiresAt: 'default' }, writtenReply);
      }
      const options = parseSetOptions(call);
      if ('refused' in options) return options.refused;
      const { comparison, expiresAt, condition, returnPrevious } = options;
      if (comparison !== undefined) {
        return compareAndSet(call, { comparison, expiresAt, returnPrevious });
      }
      const change: Change = { kind: 'put', value, expiresAt };
      const toReply = returnPrevious ? previousReply : writtenReply;
      return keys.writeThen(key, change, toReply, { condition, returnPrevious });
    },
  },
  {
    name: 'mget',
    arity: -2,
    flags: 'readonly fast',
    keys: allKeys('RO access'),
    traits: { ...TIME_SLICED, instantRead: 'values' },
    tips: 'request_policy:multi_shard',
    syntax: 'key [key ...]',
    summary: 'Returns the values of several keys.',
    since: '1.0.0',
    complexity: 'O(N) for N keys',
    /**
     * A key that could not be read makes the whole command an error, because a null in its place
     * would say that the key does not exist.
     */
    run(call) {
      return new ManyKeys(call).streamInOrder(call.args.slice(1), listedValueReply);
    },
  },
  {
    name: 'mset',
    arity: -3,
    flags: 'write denyoom',
    keys: allKeys('OW update', 2),
    traits: { ...TIME_SLICED, touchesKeys: false, isMergeable: true },
    tips: 'request_policy:multi_shard response_policy:all_succeeded',
    syntax: 'key value [key value ...]',
    summary: 'Sets the values of several keys.',
    since: '1.0.1',
    complexity: 'O(N) for N keys',
    run(call) {
      const { args } = call;
      if (args.length % 2 === 0) return error("ERR wrong number of arguments for 'mset' command");
      return setAll(call, OK);
    },
  },
  {
    name: 'strlen',
    arity: 2,
    flags: 'readonly fast',
    keys: oneKey('RO'),
    traits: { ...STRING_READ, fastPath: 'read' },
    syntax: 'key',
    summary: 'Returns the length of a value in bytes, or 0 if the key does not exist.',
    since: '2.2.0',
    run(call) {
      return readProperty(call, 'strlen');
    },
  },
]);

/** Writes the pairs of keys and values in the arguments, and returns `success` if none fails. */
export function setAll(call: Call, success: Reply): MaybePromise<Reply> {
  const putAt = (at: number): Change => {
    return { kind: 'put', value: call.args[at + 1] as Buffer, expiresAt: 'default' };
  };
  return thenOrNow(new ManyKeys(call).write(putAt, 2), (summary) => summary.failure() ?? success);
}

/** Builds the reply to GET. */
export function valueReply(outcome: GetOutcome): Reply {
  return readErrorReply(outcome) ?? newestOf(outcome)?.value ?? null;
}

/** Builds an item of the reply to MGET. */
export function listedValueReply(outcome: GetOutcome): Reply {
  return holdsCollection(outcome) ? null : valueReply(outcome);
}

/** Builds the reply to SET, which is null if the condition (NX or XX) did not hold. */
export function writtenReply(outcome: WriteOutcome): Reply {
  if (isFailedWrite(outcome)) return writeFailedReply(outcome);
  return outcome.kind === 'ok' ? OK : null;
}

export function previousReply(outcome: WriteOutcome): Reply {
  if (isFailedWrite(outcome)) return writeFailedReply(outcome);
  return outcome.previous?.isCollection ? WRONG_TYPE : (outcome.previous?.value ?? null);
}

interface SetOptions {
  readonly expiresAt: PutExpiry;
  readonly condition: 'absent' | 'present' | undefined;
  readonly comparison: Comparison | undefined;
  readonly returnPrevious: boolean;
}

const SET_OPTIONS = { command: 'set', from: 3 } as const;

/**
 * Parses the options of SET, which begin at `args[from]`. MSETEX has neither GET nor comparisons.
 * GETEX has only an expiry, with PERSIST instead of KEEPTTL. As in Redis, an option may be repeated
 * and the last occurrence counts, but two different conditions or expiries are a syntax error.
 */
export function parseSetOptions(
  call: Call,
  { command, from }: { command: 'set' | 'msetex' | 'getex'; from: number } = SET_OPTIONS,
): SetOptions | Refused {
  const { args } = call;
  const withoutTime = command === 'getex' ? 'persist' : 'keepttl';
  let rule = 'none';
  let comparison: Comparison | undefined;
  let expiry = 'none';
  let time: Buffer | undefined;
  let returnPrevious = false;
  for (let at = from; at < args.length; at++) {
    const word = optionOf(args[at]);
    const mayBeRule = command !== 'getex' && (rule === 'none' || rule === word);
    const mayBeExpiry = expiry === 'none' || expiry === word;
    if ((word === 'nx' || word === 'xx') && mayBeRule) rule = word;
    else if (command === 'set' && isComparison(word) && mayBeRule && args[at + 1]) {
      rule = word;
      comparison = { name: word, operand: args[++at] as Buffer };
    } else if (command === 'set' && word === 'get') returnPrevious = true;
    else if (word === withoutTime && mayBeExpiry) expiry = word;
    else if (UNIT_OF_OPTION.has(word) && mayBeExpiry && args[at + 1]) {
      expiry = word;
      time = args[++at];
    } else return { refused: SYNTAX_ERROR };
  }
  const condition = rule === 'nx' ? 'absent' : rule === 'xx' ? 'present' : undefined;
  let expiresAt: PutExpiry = expiry === 'keepttl' ? 'keep' : 'default';
  if (time !== undefined) {
    const parsed = parseSetExpiry(time, UNIT_OF_OPTION.get(expiry) as ExpiryUnit, call, command);
    if (typeof parsed !== 'number') return parsed;
    expiresAt = parsed;
  }
  return { expiresAt, condition, comparison, returnPrevious };
}

/**
 * Parses the expiry of SET and similar commands, which reject a time of 0 or less. A moment in the
 * past is accepted: the value has then expired. `command` is the name for the error text.
 */
export function parseSetExpiry(
  time: Buffer,
  unit: ExpiryUnit,
  call: Call,
  command: string,
): number | Refused {
  const amount = parseShortInteger(time) ?? integer64(time);
  if (amount !== undefined && amount <= 0) return { refused: invalidExpireTime(command) };
  return expiryTime(time, unit, call, command);
}

function orderOfSet(args: readonly Buffer[]): Order {
  let order: Order = 'plain';
  for (let at = 3; at < args.length; at++) {
    const option = wordAt(args, at);
    if (routesItself(option, args)) return 'sequenced';
    if (DEPENDENT_OPTIONS.includes(option)) order = 'leader';
  }
  return order;
}

/** SET … GET is a swap, which a client may use to claim something, like a condition. */
function isMergeableSet(args: readonly Buffer[]): boolean {
  for (let at = 3; at < args.length; at++) {
    const option = wordAt(args, at);
    if (option === 'keepttl') continue;
    if (DEPENDENT_OPTIONS.includes(option) || routesItself(option, args)) return false;
  }
  return true;
}

function accessOfSet(args: readonly Buffer[]): readonly string[] {
  return hasWord(args, 'get', 3) ? ['RW', 'access', 'update'] : ['OW', 'update'];
}
