// Runs a command that may wait for a key (commands/access/blocking.ts) for a client of this node.

import type { RunningWait, WaitRequest } from '../../dynamo/protocol/execution.ts';
import { slotOf } from '../../dynamo/ring/slot.ts';
import { type BlockedReply, isBlocked, NULL_ARRAY } from '../commands/access/blocking.ts';
import { commonSlot, keysOf } from '../commands/command-keys.ts';
import { recheckPermission } from '../commands/permissions.ts';
import { error, isError, type Reply } from '../commands/replies/reply.ts';
import { countServable, encodeProbe } from '../commands/transactions/probe.ts';
import type { ClientCall } from '../server-state/client-call.ts';
import type { BlockedCommand } from '../sessions/blocked-clients.ts';
import type { Unblocking } from '../sessions/session.ts';
import { runOnLeader, WAITED } from './leader-call.ts';
import type { SubmitWaiter } from './leader-work.ts';

const UNBLOCKED = error('UNBLOCKED client unblocked via CLIENT UNBLOCK');
const NO_KEY = Buffer.alloc(0);

/** An element that the leader has served before the cancellation arrived is still delivered. */
export async function runBlocking(call: ClientCall): Promise<Reply> {
  const { server, session } = call;
  let denial: Reply | undefined;
  const blocked: BlockedCommand = {
    cancelIfDenied() {
      denial = recheckPermission({ ...call, keyspace: session.keyspace });
      if (denial !== undefined) session.unblock?.('error');
      return denial !== undefined;
    },
  };
  server.blockedClients.add(blocked);
  try {
    const first = await attemptFirst(call, () => denial);
    if (!isBlocked(first)) return first;
    const reply = denial ?? (await awaitKeys(call, first, blocked));
    return reply === UNBLOCKED ? (denial ?? reply) : reply;
  } finally {
    server.blockedClients.remove(blocked);
  }
}

async function attemptFirst(call: ClientCall, findDenial: () => Reply | undefined): Promise<Reply> {
  const { server, session } = call;
  const { window } = server.blockedClients;
  const entering = window.enter(() => slotOf(keysOf(call.command, call.args)[0] ?? NO_KEY));
  const isDelayed = entering instanceof Promise || session.issuer.cutoff !== undefined;
  const period = entering instanceof Promise ? await entering : entering;
  let isServed = false;
  try {
    // An element for a client that has left meanwhile would be lost.
    if (isDelayed && session.unblocksAtOnce) return endWait(call, session.unblocksAtOnce);
    const reply = findDenial() ?? (await runOnLeader(call, { blocking: 'first' }));
    isServed = !isBlocked(reply) && !isError(reply);
    return reply;
  } finally {
    window.leave(period, isServed);
  }
}

async function awaitKeys(
  call: ClientCall,
  first: BlockedReply,
  blocked: BlockedCommand,
): Promise<Reply> {
  const { server, session, store } = call;
  const [, blockedAtMs, timeoutMs, needs, args, intervalMs = Number.POSITIVE_INFINITY] = first;
  const keys = needs.map(([key, need]) => ({ key, need: need.toString() }));
  const acrossSlots = describeOtherSlots(call, Number.isFinite(intervalMs));
  const sinceMs = server.clock.monotonicMs();
  let ending: Unblocking | undefined = session.unblocksAtOnce;
  let wait: RunningWait | undefined;
  if (ending === undefined) {
    session.unblock = (how) => {
      ending = how;
      session.unblock = undefined;
      wait?.cancel();
    };
    blocked.describeWait = () => ({
      keys: keys.map(({ key }) => `${session.database}:${key.toString('latin1')}`),
      hasTimeout: timeoutMs !== 0,
      endsOnDelete: call.command.traits.unblocksOnDelete,
    });
    let isInterrupted = false;
    blocked.interruptIfClosed = () => {
      if (!server.databases.isClosed(session.keyspace)) return;
      isInterrupted = true;
      wait?.cancel();
    };
    session.onBlocked?.();
    try {
      const waiting = { ...call, args: args.length > 0 ? args : call.args };
      const totalMs = timeoutMs === 0 ? Number.POSITIVE_INFINITY : timeoutMs;
      for (let leftMs = totalMs; leftMs > 0 && ending === undefined;) {
        const limitMs = Math.min(leftMs, intervalMs);
        isInterrupted = server.databases.isClosed(session.keyspace);
        if (isInterrupted) await server.databases.suspend(session);
        else {
          const blocking: SubmitWaiter = (request) => {
            wait = store.transactions.wait({
              ...request,
              keys,
              blockedAtMs,
              timeoutMs: limitMs,
              acrossSlots,
            });
            if (ending !== undefined || isInterrupted) wait.cancel();
            return wait.outcome;
          };
          const reply = await runOnLeader({ ...waiting, keyspace: session.keyspace }, { blocking });
          if (reply !== WAITED) return reply;
        }
        const isOver = limitMs === leftMs && !isInterrupted;
        leftMs = isOver ? 0 : sinceMs + totalMs - server.clock.monotonicMs();
      }
    } finally {
      session.unblock = undefined;
      // The invalidation for the write that has ended the wait may have preceded the reply.
      for (const { key } of call.isTracked ? keys : []) {
        server.tracking.invalidateKey(session, call.keyspace, key);
      }
      session.blockedMs += server.clock.monotonicMs() - sinceMs;
    }
  }
  return endWait(call, ending);
}

function endWait({ session }: ClientCall, ending: Unblocking | undefined): Reply {
  if (ending !== 'disconnect') return ending === 'error' ? UNBLOCKED : NULL_ARRAY;
  // The client reconnects to another node, and sends its unanswered commands again.
  session.isQuitting = true;
  return { kind: 'silence' };
}

function describeOtherSlots(call: ClientCall, dependsOnTime: boolean): WaitRequest['acrossSlots'] {
  const allKeys = keysOf(call.command, call.args);
  if (commonSlot(allKeys) !== undefined) return undefined;
  return { allKeys, dependsOnTime, createProbe: encodeProbe, countServable };
}
