// Commands that wait for a key: BLPOP, BZPOPMIN, XREAD and their relatives.
//
//   1. The command runs on the leader like any other. If it finds nothing, it replies with what it
//      wants to wait for.
//   2. The client's node submits it again as a waiter. The leader then runs it after each write to
//      its keys (replication/leader/waiters.ts), and it declines for as long as it finds nothing.
//
// In a transaction or script it never waits, and replies as if its time were up.

import { Collection } from '../../datatypes/collection.ts';
import type { CollectionType } from '../../datatypes/head.ts';
import type { RunningWait, WaitedKey } from '../../node/store.ts';
import { runOnLeader, WAITED } from '../../server/resp/routing/run-atomically.ts';
import type { Unblocking } from '../../server/resp/session/session.ts';
import { DECLINED } from '../call.ts';
import type { Call, Handler } from '../command.ts';
import { recheckPermission } from '../permissions.ts';
import { error, type Reply, simple } from '../replies/reply.ts';
import { type CollectionKeys, onLeader } from './collection-keys.ts';

export const NULL_ARRAY: Reply = { kind: 'null-array' };
/** Begins the reply of step 1. No real reply of a blocking command begins with a status. */
const BLOCKED = simple('BLOCKED');
const UNBLOCKED = error('UNBLOCKED client unblocked via CLIENT UNBLOCK');

export interface Blocking {
  readonly keys: readonly WaitedKey[];
  /** 0 means no timeout. */
  readonly timeoutMs: number;
  /** The command that waits, if it differs from the original: XREAD replaces `$` by an id. */
  readonly args?: readonly Buffer[];
  /** The reply in a transaction or script. */
  readonly otherwise?: Reply;
}

type BlockedReply = readonly [
  marker: Reply,
  nowMs: number,
  timeoutMs: number,
  keys: readonly (readonly [key: Buffer, need: Buffer])[],
  args: readonly Buffer[],
];

/** Like onLeader(), for a handler that may return block(). */
export function blocking(
  handler: Parameters<typeof onLeader>[0],
  mayBlock: (args: readonly Buffer[]) => boolean = () => true,
): Handler {
  const run = onLeader(handler);
  const runOrWait = (call: Call) => {
    return call.program === undefined && mayBlock(call.args) ? runBlocking(call) : run(call);
  };
  return Object.assign(runOrWait, { isOnLeader: true, mayBlock });
}

/** Returns the reply of a command that has found nothing. */
export function block({ program }: Call, keys: CollectionKeys, wanted: Blocking): Reply {
  if (program?.blocking === 'waiting') throw DECLINED;
  const { otherwise = NULL_ARRAY, timeoutMs, args = [] } = wanted;
  if (program?.blocking === undefined) return otherwise;
  const needs = wanted.keys.map(({ key, need }) => [key, Buffer.from(need)] as const);
  const ms = Math.min(timeoutMs, Number.MAX_SAFE_INTEGER);
  return [BLOCKED, keys.nowMs, ms, needs, args] satisfies BlockedReply;
}

/** Like keys.update(). As in Redis, a waiting command is not woken by a value of another type. */
export function updateOrWait(
  { program }: Call,
  keys: CollectionKeys,
  { key, type }: { readonly key: Buffer; readonly type: CollectionType },
): Collection | undefined {
  if (program?.blocking !== 'waiting') return keys.update(key, type);
  const found = keys.updateAny(key);
  return found instanceof Collection && found.type === type ? found : undefined;
}

/** An element that the leader has served before the cancellation arrived is still delivered. */
async function runBlocking(call: Call): Promise<Reply> {
  const { server, session } = call;
  let denial: Reply | undefined;
  const blocked = {
    cancelIfDenied() {
      denial = recheckPermission(call);
      if (denial !== undefined) session.unblock?.('error');
      return denial !== undefined;
    },
  };
  server.blockedClients.add(blocked);
  try {
    const first = await runOnLeader(call, 'first');
    if (!isBlocked(first)) return first;
    const reply = denial ?? (await awaitKeys(call, first));
    return reply === UNBLOCKED ? (denial ?? reply) : reply;
  } finally {
    server.blockedClients.remove(blocked);
  }
}

async function awaitKeys(call: Call, first: BlockedReply): Promise<Reply> {
  const { server, session, store } = call;
  const [, blockedAtMs, timeoutMs, needs, args] = first;
  const keys = needs.map(([key, need]) => ({ key, need: need.toString() }));
  const sinceMs = server.clock.monotonicMs();
  let ending: Unblocking | undefined = session.unblocksAtOnce;
  let wait: RunningWait | undefined;
  if (ending === undefined) {
    session.unblock = (how) => {
      ending = how;
      session.unblock = undefined;
      wait?.cancel();
    };
    try {
      const reply = await runOnLeader(
        { ...call, args: args.length > 0 ? args : call.args },
        (request) => {
          const limitMs = timeoutMs === 0 ? Number.POSITIVE_INFINITY : timeoutMs;
          wait = store.programs.wait({ ...request, keys, blockedAtMs, timeoutMs: limitMs });
          if (ending !== undefined) wait.cancel();
          return wait.outcome;
        },
      );
      if (reply !== WAITED) return reply;
    } finally {
      session.unblock = undefined;
      session.blockedMs += server.clock.monotonicMs() - sinceMs;
    }
  }
  if (ending !== 'disconnect') return ending === 'error' ? UNBLOCKED : NULL_ARRAY;
  // The client reconnects to another node, and sends its unanswered commands again.
  session.isQuitting = true;
  return { kind: 'silence' };
}

function isBlocked(reply: Reply): reply is BlockedReply {
  const [first] = Array.isArray(reply) ? reply : [];
  return first?.kind === 'simple';
}
