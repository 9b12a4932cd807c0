// ZUNION, ZINTER and ZDIFF, their forms that store the result, and ZINTERCARD.

import { Collection } from '../../../parts/datatypes/collection.ts';
import { MemberSet } from '../../../parts/datatypes/sets.ts';
import {
  AGGREGATES,
  type Aggregate,
  countIntersection,
  intersectScored,
  type Operand,
  subtractScored,
  uniteScored,
} from '../../../parts/datatypes/sorted-sets/algebra.ts';
import { parseScore } from '../../../parts/datatypes/sorted-sets/score-text.ts';
import { type Scored, SortedSet } from '../../../parts/datatypes/sorted-sets/sorted-sets.ts';
import { type Steps, stepsOf } from '../../../parts/datatypes/steps.ts';
import { type CollectionKeys, onLeader, throwWrongType } from '../access/collection-keys.ts';
import { fail, failSyntax, optionOf, parseInteger, parseLimit } from '../arguments.ts';
import type { Row } from '../command.ts';
import { countedKeys, destinationAndCountedKeys } from '../key-specs.ts';
import { KEYS_ON_LEADER } from '../trait-families.ts';
import { PER_MEMBER, SLOW_READ, SLOW_WRITE, scoredReply, storeScored } from './sorted-set-keys.ts';

type Option = 'weights' | 'aggregate' | 'withscores' | 'limit';

interface Form {
  readonly name: string;
  /** The index of the argument `numkeys`. */
  readonly countAt: number;
  readonly options: readonly Option[];
}

interface Operation {
  readonly operands: readonly Operand[];
  readonly aggregate: Aggregate;
  readonly withScores: boolean;
  readonly limit: number;
}

const READ = {
  ...SLOW_READ,
  arity: -3,
  flags: 'readonly movablekeys',
  keys: countedKeys(1, 'RO access'),
  complexity: PER_MEMBER,
};

function readOperand(keys: CollectionKeys, key: Buffer): Operand['set'] {
  const found = keys.readAny(key);
  if (found === undefined) return undefined;
  if (found instanceof Collection && found.type === 'zset') return new SortedSet(found);
  if (found instanceof Collection && found.type === 'set') return new MemberSet(found);
  return throwWrongType();
}

function parseWeight(word: Buffer): number {
  return parseScore(word) ?? fail('weight value is not a float');
}

/** Reads the keys and then parses the options. Redis reports errors in this order. */
function prepare(args: readonly Buffer[], keys: CollectionKeys, form: Form): Operation {
  const { name, countAt, options } = form;
  const count = parseInteger(args[countAt]);
  if (count < 1) fail(`at least 1 input key is needed for '${name}' command`);
  const optionsAt = countAt + 1 + count;
  if (optionsAt > args.length) failSyntax();
  const sets = args.slice(countAt + 1, optionsAt).map((key) => readOperand(keys, key));
  let weights: number[] = [];
  let aggregate: Aggregate = 'sum';
  let withScores = false;
  let limit = Infinity;
  for (let at = optionsAt; at < args.length; at++) {
    const option = options.find((each) => each === optionOf(args[at]));
    const left = args.length - at - 1;
    const next = AGGREGATES.find((each) => each === optionOf(args[at + 1]));
    if (option === 'weights' && left >= count) {
      weights = args.slice(at + 1, at + 1 + count).map(parseWeight);
      at += count;
    } else if (option === 'aggregate' && next !== undefined) {
      aggregate = next;
      at += 1;
    } else if (option === 'limit' && left >= 1) {
      limit = parseLimit(args[++at]);
    } else if (option === 'withscores') {
      withScores = true;
    } else {
      failSyntax();
    }
  }
  const operands = sets.map((set, index) => ({ set, weight: weights[index] ?? 1 }));
  return { operands, aggregate, withScores, limit };
}

/** Returns the rows of an operation, and of its form that stores the result. */
function operationRows(
  name: 'zunion' | 'zinter' | 'zdiff',
  result: string,
  operate: (operands: readonly Operand[], aggregate: Aggregate) => Steps<Scored[]>,
): Row[] {
  const isWeighted = name !== 'zdiff';
  const options: Option[] = isWeighted ? ['weights', 'aggregate'] : [];
  const weighting = ' [WEIGHTS weight [weight ...]] [AGGREGATE SUM | MIN | MAX | COUNT]';
  const syntax = `numkeys key [key ...]${isWeighted ? weighting : ''}`;
  const returning: Form = { name, countAt: 1, options: [...options, 'withscores'] };
  const storing = { name: `${name}store`, countAt: 2, options } as const;
  return [
    {
      ...READ,
      name,
      traits: KEYS_ON_LEADER,
      syntax: `${syntax} [WITHSCORES]`,
      summary: `Returns ${result}.`,
      since: '6.2.0',
      run: onLeader(function* (call, keys) {
        const operation = prepare(call.args, keys, returning);
        const elements = yield* operate(operation.operands, operation.aggregate);
        return yield* stepsOf(scoredReply(call, elements, operation.withScores));
      }),
    },
    {
      ...SLOW_WRITE,
      name: storing.name,
      arity: -4,
      flags: 'write denyoom movablekeys',
      keys: destinationAndCountedKeys(),
      traits: KEYS_ON_LEADER,
      syntax: `destination ${syntax}`,
      summary: `Stores ${result}.`,
      since: isWeighted ? '2.0.0' : '6.2.0',
      run: onLeader(function* (call, keys) {
        const operation = prepare(call.args, keys, storing);
        const elements = yield* operate(operation.operands, operation.aggregate);
        return yield* storeScored(call, keys, {
          key: call.args[1]!,
          elements,
          event: storing.name,
        });
      }),
    },
  ];
}

export const OPERATION_ROWS: readonly Row[] = [
  ...operationRows('zunion', 'the members that are in at least one sorted set', uniteScored),
  ...operationRows('zinter', 'the members that are in all sorted sets', intersectScored),
  ...operationRows('zdiff', 'the members that are only in the first sorted set', subtractScored),
  {
    ...READ,
    name: 'zintercard',
    traits: KEYS_ON_LEADER,
    syntax: 'numkeys key [key ...] [LIMIT limit]',
    summary: 'Counts the members that are in all sorted sets.',
    since: '7.0.0',
    run: onLeader(({ args }, keys) => {
      const operation = prepare(args, keys, { name: 'zintercard', countAt: 1, options: ['limit'] });
      return countIntersection(operation.operands, operation.limit);
    }),
  },
];
