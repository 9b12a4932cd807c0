// DEL, UNLINK, EXISTS, TOUCH and TYPE: commands on keys, regardless of their value. A command
// with several keys processes them in parallel (many-keys.ts).

import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { ManyKeys } from '../access/many-keys.ts';
import type { Call } from '../call.ts';
import { commandGroup } from '../command.ts';
import { allKeys, oneKey } from '../key-specs.ts';
import { readFailedReply } from '../replies/error-replies.ts';
import type { Reply } from '../replies/reply.ts';
import { KEY_INSPECTION, TIME_SLICED } from '../trait-families.ts';
import type { RowTraits } from '../traits.ts';
import { readProperty } from './key-properties.ts';

const DELETION: RowTraits = {
  ...TIME_SLICED,
  order: (args) => (args.length === 2 ? 'leader' : 'sequenced'),
  touchesKeys: false,
  fastPath: 'delete',
  hasShortReply: true,
  isMergeable: true,
};

const MANY_KEYS = {
  arity: -2,
  tips: 'request_policy:multi_shard response_policy:agg_sum',
  syntax: 'key [key ...]',
  complexity: 'O(N) for N keys',
};

export const KEY_COMMANDS = commandGroup('generic', [
  {
    ...MANY_KEYS,
    name: 'del',
    flags: 'write',
    keys: allKeys('RM delete'),
    traits: DELETION,
    summary: 'Deletes keys and returns how many existed.',
    since: '1.0.0',
    run: deleteKeys,
  },
  {
    ...MANY_KEYS,
    name: 'unlink',
    flags: 'write fast',
    keys: allKeys('RM delete'),
    traits: DELETION,
    summary: 'The same as DEL.',
    since: '4.0.0',
    run: deleteKeys,
  },
  {
    ...MANY_KEYS,
    name: 'exists',
    flags: 'readonly fast',
    keys: allKeys('RO'),
    traits: {
      ...TIME_SLICED,
      order: (args) => (args.length === 2 ? 'plain' : 'sequenced'),
      touchesKeys: false,
      instantRead: 'count',
      fastPath: 'read',
    },
    summary: 'Counts the keys that exist; a repeated key counts each time.',
    since: '1.0.0',
    run: countExisting,
  },
  {
    ...MANY_KEYS,
    name: 'touch',
    flags: 'readonly fast',
    keys: allKeys('RO'),
    traits: { ...TIME_SLICED, touchesKeys: 'always', instantRead: 'count' },
    summary: 'Counts the keys that exist, and marks them as used for eviction.',
    since: '3.2.1',
    run: countExisting,
  },
  {
    name: 'type',
    arity: 2,
    flags: 'readonly fast',
    keys: oneKey('RO'),
    traits: { ...KEY_INSPECTION, fastPath: 'read' },
    syntax: 'key',
    summary: 'Returns the type of a key, or "none" if it does not exist.',
    since: '1.0.0',
    run: (call) => readProperty(call, 'type'),
  },
]);

/**
 * Runs DEL and UNLINK, which are identical: a delete writes a tombstone, and the pages of a
 * collection are always freed later.
 */
export function deleteKeys(call: Call): MaybePromise<Reply> {
  const written = new ManyKeys(call).write(() => ({ kind: 'delete' }), 1);
  return thenOrNow(written, (summary) => summary.failure() ?? summary.written);
}

/**
 * Runs EXISTS and TOUCH. A key that is given twice counts twice. The access time for TOUCH is
 * recorded by touchKeys().
 */
export function countExisting(call: Call): MaybePromise<Reply> {
  if (call.args.length === 2) return readProperty(call, 'exists');
  let count = 0;
  let refusal: Reply | undefined;
  const read = new ManyKeys(call).inspect(call.args.slice(1), (outcome) => {
    if (outcome.kind === 'found') count++;
    else if (outcome.kind === 'no-answer') refusal ??= readFailedReply(outcome);
    return refusal === undefined;
  });
  return thenOrNow(read, () => refusal ?? count);
}
