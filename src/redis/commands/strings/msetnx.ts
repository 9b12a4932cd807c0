// MSETNX and MSETEX, which set several keys atomically and so run on the leader as a transaction.

import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { forEachRange, type Steps, sumOverBatches } from '../../../parts/datatypes/steps.ts';
import { type CollectionKeys, onLeader, runAtomically } from '../access/collection-keys.ts';
import { KeyAccess } from '../access/key-access.ts';
import { ManyKeys } from '../access/many-keys.ts';
import { writtenCount } from '../access/outcome-replies.ts';
import { fail, parseAtLeast } from '../arguments.ts';
import type { Call } from '../call.ts';
import { commandGroup } from '../command.ts';
import { EXPIRIES } from '../expiry.ts';
import { allKeys, countedKeys } from '../key-specs.ts';
import { readFailedReply } from '../replies/error-replies.ts';
import { error, type Reply } from '../replies/reply.ts';
import { KEYS_ON_LEADER, SELF_ROUTING } from '../trait-families.ts';
import { parseSetOptions, setAll } from './strings.ts';

const WRONG_COUNT = error("ERR wrong number of arguments for 'msetnx' command");
const BAD_KEY_COUNT = 'invalid numkeys value';

export const MSETNX_COMMANDS = commandGroup('string', [
  {
    name: 'msetnx',
    arity: -3,
    flags: 'write denyoom',
    keys: allKeys('OW insert', 2),
    // With one key it makes a request of its own, which bypasses the client queue.
    traits: { ...SELF_ROUTING, order: (args) => (args.length === 3 ? 'sequenced' : 'transaction') },
    tips: 'request_policy:multi_shard response_policy:agg_min',
    syntax: 'key value [key value ...]',
    summary: 'Sets keys atomically, but only if none of them exists.',
    since: '1.0.1',
    complexity: 'O(N) for N keys',
    run: setAllIfAbsent,
  },
  {
    name: 'msetex',
    arity: -4,
    flags: 'write denyoom movablekeys',
    keys: { ...countedKeys(1, 'OW update'), step: 2 },
    traits: { ...KEYS_ON_LEADER, touchesKeys: false },
    tips: 'request_policy:multi_shard response_policy:all_succeeded',
    syntax: `numkeys key value [key value ...] [NX | XX] [${EXPIRIES} | KEEPTTL]`,
    summary: 'Sets keys atomically with one expiry, or only if none or all of them exist.',
    since: '8.4.0',
    complexity: 'O(N) for N keys',
    run: onLeader(setAllExpiring),
  },
]);

function setAllIfAbsent(call: Call): MaybePromise<Reply> {
  const { args } = call;
  if (args.length % 2 === 0) return WRONG_COUNT;
  if (args.length === 3) {
    // A single key needs no transaction, so with R = 1 it needs no majority.
    const change = { kind: 'put', value: args[2] as Buffer, expiresAt: 'default' } as const;
    const options = { condition: 'absent' } as const;
    return new KeyAccess(call).writeThen(args[1] as Buffer, change, writtenCount, options);
  }
  if (call.transaction === undefined) return runAtomically(call);
  const keys = args.filter((_, at) => at % 2 === 1);
  let refusal: Reply | undefined;
  const reading = new ManyKeys(call, 'none').inspect(keys, (outcome) => {
    if (outcome.kind === 'no-answer') refusal = readFailedReply(outcome);
    else if (outcome.kind === 'found') refusal ??= 0;
    return refusal === undefined;
  });
  return thenOrNow(reading, () => refusal ?? setAll(call, 1));
}

function* setAllExpiring(call: Call, keys: CollectionKeys): Steps<Reply> {
  const { args } = call;
  const count = parseAtLeast(args[1], 1, BAD_KEY_COUNT);
  if (count >= 2 ** 31) fail(BAD_KEY_COUNT);
  const from = 2 + 2 * count;
  if (from > args.length) fail('wrong number of key-value pairs');
  const options = parseSetOptions(call, { command: 'msetex', from });
  if ('refused' in options) return options.refused;
  const { condition, expiresAt } = options;
  const names = args.slice(2, from).filter((_, at) => at % 2 === 0);
  if (condition !== undefined) {
    const countFound = (batch: readonly Buffer[]) => batch.filter((key) => keys.peek(key)).length;
    const found = yield* sumOverBatches(names, countFound);
    if (found !== (condition === 'absent' ? 0 : count)) return 0;
  }
  yield* forEachRange(count, (start, end) => {
    for (let at = start; at < end; at++) {
      const key = names[at] as Buffer;
      keys.putString(key, args[3 + 2 * at] as Buffer, expiresAt);
      if (typeof expiresAt === 'number') keys.publish('expire', key);
      keys.publish('set', key);
    }
  });
  return 1;
}
