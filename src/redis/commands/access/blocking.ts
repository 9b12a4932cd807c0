// Commands that wait for a key: BLPOP, BZPOPMIN, XREAD and their relatives.
//
//   1. The command runs on the leader like any other. If it finds nothing, it replies with what it
//      wants to wait for.
//   2. The client's node submits it again as a waiter. The leader then runs it after each write to
//      its keys (leader/blocking/waiters.ts), and it declines for as long as it finds
//      nothing.
//
// In an EXEC or a script it never waits, and replies as if its time were up.

import type { CollectionType } from '../../../base/data-types.ts';
import type { WaitedKey } from '../../../dynamo/protocol/execution.ts';
import { Collection } from '../../../parts/datatypes/collection.ts';
import { type Call, DECLINED } from '../call.ts';
import { error, type Reply, simple } from '../replies/reply.ts';
import type { CollectionKeys } from './collection-keys.ts';

export const NULL_ARRAY: Reply = { kind: 'null-array' };
/** Begins the reply of step 1. No real reply of a blocking command begins with a status. */
const BLOCKED = simple('BLOCKED');
/** A leader registers a waiter without a pause, and keeps about a kilobyte for each key. */
const WAITED_KEYS_MAX = 20_000;
const TOO_MANY_KEYS = error(
  `ERR a command can wait for at most ${WAITED_KEYS_MAX} keys; divide the keys among several ` +
    'connections',
);

export interface Blocking {
  readonly keys: readonly WaitedKey[];
  /** 0 means no timeout. */
  readonly timeoutMs: number;
  /** Set if the mere passing of time may serve the command. It then runs at this interval too. */
  readonly intervalMs?: number;
  /** The command that waits, if it differs from the original: XREAD replaces `$` by an id. */
  readonly args?: readonly Buffer[];
  /** The reply in an EXEC or a script. */
  readonly otherwise?: Reply;
}

export type BlockedReply = readonly [
  marker: Reply,
  nowMs: number,
  timeoutMs: number,
  keys: readonly (readonly [key: Buffer, need: Buffer])[],
  args: readonly Buffer[],
  intervalMs?: number,
];

/** Returns the reply of a command that has found nothing. */
export function block({ transaction }: Call, keys: CollectionKeys, wanted: Blocking): Reply {
  if (transaction?.blocking === 'waiting') throw DECLINED;
  const { otherwise = NULL_ARRAY, timeoutMs, intervalMs, args = [] } = wanted;
  if (transaction?.blocking === undefined) return otherwise;
  if (wanted.keys.length > WAITED_KEYS_MAX) return TOO_MANY_KEYS;
  // Most commands have the same need of all their keys.
  const firstNeed = wanted.keys[0]?.need ?? '';
  const shared = Buffer.from(firstNeed);
  const needs = wanted.keys.map(({ key, need }) => {
    return [key, need === firstNeed ? shared : Buffer.from(need)] as const;
  });
  const ms = Math.min(timeoutMs, Number.MAX_SAFE_INTEGER);
  const reply = [BLOCKED, keys.nowMs, ms, needs, args] as const satisfies BlockedReply;
  return intervalMs === undefined ? reply : [...reply, intervalMs];
}

/** Like keys.update(). As in Redis, a waiting command is not woken by a value of another type. */
export function updateOrWait(
  { transaction }: Call,
  keys: CollectionKeys,
  { key, type }: { readonly key: Buffer; readonly type: CollectionType },
): Collection | undefined {
  if (transaction?.blocking !== 'waiting') return keys.update(key, type);
  const found = keys.updateAny(key);
  return found instanceof Collection && found.type === type ? found : undefined;
}

export function isBlocked(reply: Reply): reply is Reply & BlockedReply {
  const [first] = Array.isArray(reply) ? reply : [];
  return first?.kind === 'simple';
}
