// Runs the command of a client, and records the call for INFO commandstats, LATENCY HISTOGRAM,
// SLOWLOG and MONITOR. Commands that are rejected or only queued do not pass through here, and the
// commands that run in a transaction are recorded in its journal instead.

import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import { sampleKeys, touchKeys } from '../commands/command-keys.ts';
import { monitorLine } from '../commands/logged-words.ts';
import { isError, type Reply } from '../commands/replies/reply.ts';
import { callsOf, countError, countTime, isNextTimed } from '../diagnostics/counters.ts';
import { type ClientCall, SENT } from '../server-state/client-call.ts';
import type { ClientCommand } from './client-command.ts';
import { routeCommand } from './route-command.ts';

/**
 * Runs and records a command. Errors of the handler propagate unchanged. `isQueued` is set if the
 * reply is a part of the reply to EXEC. With a `receiver` the result may be SENT, and recordReply()
 * must then follow.
 */
export function runRecorded(
  call: ClientCall,
  isQueued = false,
  receiver?: ClientCommand,
): MaybePromise<Reply> {
  const { command, server } = call;
  // As in Redis, MONITOR shows SELECT in its new database, and EXEC after its commands.
  if (server.diagnostics.hasMonitors && !command.traits.maySelect) showToMonitors(call);
  recordKeys(call);
  const fromMs = server.clock.monotonicMs();
  if (receiver !== undefined) {
    receiver.call = call;
    receiver.sinceMs = fromMs;
  }
  let reply: MaybePromise<Reply> | undefined;
  try {
    reply = receiver?.isDeferred ? SENT : routeCommand(call, receiver);
  } finally {
    // As in Redis, INFO does not include itself, and CONFIG RESETSTAT is the first call.
    callsOf(server.counters, command).calls += 1;
    if (reply === SENT || reply instanceof Promise) call.session.waitingCount += 1;
    else recordEnd(call, fromMs, reply, false);
    if (reply instanceof Promise) recordLater(call, fromMs, reply);
  }
  return isQueued ? countQueuedError(call, reply) : reply;
}

/** Records the end of a call whose start has returned SENT. */
export function recordReply(call: ClientCall, fromMs: number, reply: MaybePromise<Reply>): void {
  if (reply instanceof Promise) recordLater(call, fromMs, reply);
  else recordEnd(call, fromMs, reply);
}

function recordLater(call: ClientCall, fromMs: number, reply: Promise<Reply>): void {
  reply.then(
    (each) => recordEnd(call, fromMs, each),
    () => recordEnd(call, fromMs, undefined),
  );
}

/** The pipeline counts only the errors that are whole replies. */
function countQueuedError({ server }: ClientCall, reply: MaybePromise<Reply>): MaybePromise<Reply> {
  return thenOrNow(reply, (each) => {
    if (isError(each) && !each.isCounted) countError(server.counters, each.text, 1);
    return each;
  });
}

function recordKeys(call: ClientCall): void {
  const { command, server, session } = call;
  if (command.keys.first !== 0 && isNextTimed(callsOf(server.counters, command))) {
    for (const key of sampleKeys(call)) server.diagnostics.hotKeys.record(session.keyspace, key);
  }
  touchKeys(call);
}

/** `reply` is undefined if the handler has thrown. */
function recordEnd(
  call: ClientCall,
  fromMs: number,
  reply: Reply | undefined,
  hasWaited = true,
): void {
  const { args, command, server, session } = call;
  const { clock, counters, diagnostics } = server;
  const { slowLog } = diagnostics;
  const nowMs = clock.monotonicMs();
  const tookMs = Math.max(0, nowMs - fromMs - session.blockedMs);
  session.blockedMs = 0;
  const counts = callsOf(counters, command);
  countTime(counts, tookMs);
  if (reply === undefined || isError(reply)) counts.failed += 1;
  let isOwnTime = true;
  if (hasWaited) {
    const waitingCount = session.waitingCount--;
    isOwnTime =
      slowLog.endWait(session, { tookMs, nowMs, waitingCount }) || slowLog.hasSlowRun(args);
  }
  if (isOwnTime) slowLog.offer(call, tookMs, session);
  if (!command.traits.isSlowByRequest) diagnostics.latency.offer(command.flags, tookMs);
  if (diagnostics.hasMonitors && command.traits.maySelect) showToMonitors(call);
}

function showToMonitors({ args, command, server, session }: ClientCall): void {
  const { diagnostics, clock } = server;
  if (command.flags.includes('admin')) return;
  diagnostics.show(
    monitorLine({ args, command }, `${session.database} ${session.remoteAddress}`, clock.wallUs()),
  );
}
