// MSETNX, which sets several keys atomically and so runs on the leader as a transaction.

import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import { runAtomically } from '../access/collection-keys.ts';
import { KeyAccess } from '../access/key-access.ts';
import { ManyKeys } from '../access/many-keys.ts';
import type { Call } from '../call.ts';
import { commandGroup } from '../command.ts';
import { allKeys } from '../key-specs.ts';
import { readFailedReply } from '../replies/error-replies.ts';
import { error, type Reply } from '../replies/reply.ts';
import { setAll, writtenCount } from './strings.ts';

const WRONG_COUNT = error("ERR wrong number of arguments for 'msetnx' command");

export const MSETNX_COMMANDS = commandGroup('string', [
  {
    name: 'msetnx',
    arity: -3,
    flags: 'write denyoom',
    keys: allKeys('OW insert', 2),
    categories: '@write @string @slow',
    tips: 'request_policy:multi_shard response_policy:agg_min',
    syntax: 'key value [key value ...]',
    summary: 'Sets keys atomically, but only if none of them exists.',
    since: '1.0.1',
    complexity: 'O(N) for N keys',
    run: setAllIfAbsent,
  },
]);

function setAllIfAbsent(call: Call): MaybePromise<Reply> {
  const { args } = call;
  if (args.length % 2 === 0) return WRONG_COUNT;
  if (args.length === 3) {
    // A single key needs no transaction, and so no majority.
    const change = { kind: 'put', value: args[2] as Buffer, expiresAt: 'default' } as const;
    const options = { condition: 'absent' } as const;
    return new KeyAccess(call).writeThen(args[1] as Buffer, change, writtenCount, options);
  }
  if (call.transaction === undefined) return runAtomically(call);
  const keys = args.filter((_, at) => at % 2 === 1);
  let refusal: Reply | undefined;
  const reading = new ManyKeys(call, 'none').read(keys, (outcome) => {
    if (outcome.kind === 'no-answer') refusal = readFailedReply(outcome);
    else if (outcome.kind === 'found') refusal ??= 0;
    return refusal === undefined;
  });
  return thenOrNow(reading, () => refusal ?? setAll(call, 1));
}
