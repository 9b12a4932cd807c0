// Runs the command of a client, and records the call for INFO commandstats, LATENCY HISTOGRAM,
// SLOWLOG and MONITOR. Commands that are rejected or only queued do not pass through here, and the
// commands that run in a transaction are recorded in its journal instead.

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { sampleKeys, touchKeys } from '../../../commands/command-keys.ts';
import { monitorLine } from '../../../commands/logged-words.ts';
import { isError, type Reply } from '../../../commands/replies/reply.ts';
import { routeCommand } from '../routing/route-command.ts';
import type { ClientCall } from '../session/client-call.ts';
import { callsOf, countError, countTime, isNextTimed } from '../session/counters.ts';

/**
 * MONITOR shows these commands after they have run, as in Redis: SELECT in its new database, EXEC
 * after its commands.
 */
const SHOWN_AFTERWARDS = new Set(['select', 'exec', 'reset']);

/**
 * Runs and records a command. Errors of the handler propagate unchanged. `isQueued` is set if the
 * reply is a part of the reply to EXEC.
 */
export function runRecorded(call: ClientCall, isQueued = false): MaybePromise<Reply> {
  const { args, command, server, session } = call;
  const { clock, counters, diagnostics } = server;
  const isShownFirst = !diagnostics.hasMonitors || !SHOWN_AFTERWARDS.has(command.name);
  if (isShownFirst) showToMonitors(call);
  if (command.keys.first !== 0 && isNextTimed(callsOf(counters, command))) {
    for (const key of sampleKeys(call)) diagnostics.hotKeys.record(session.keyspace, key);
  }
  touchKeys(call);
  const fromMs = clock.monotonicMs();
  /** `reply` is undefined if the handler has thrown. */
  const finish = (reply?: Reply) => {
    const tookMs = Math.max(0, clock.monotonicMs() - fromMs - session.blockedMs);
    session.blockedMs = 0;
    const counts = callsOf(counters, command);
    countTime(counts, tookMs);
    if (reply === undefined || isError(reply)) counts.failed += 1;
    // The pipeline counts the errors that it sends.
    if (isQueued && reply !== undefined && isError(reply) && !reply.isCounted) {
      countError(counters, reply.text, 1);
    }
    diagnostics.slowLog.offer(args, tookMs, session);
    // WAIT is slow by request.
    if (command.name !== 'wait') diagnostics.latency.offer(command.flags, tookMs);
    if (!isShownFirst) showToMonitors(call);
  };
  let reply: Reply | Promise<Reply> | undefined;
  try {
    reply = routeCommand(call);
    return reply;
  } finally {
    // As in Redis, INFO does not include itself, and CONFIG RESETSTAT is the first call.
    callsOf(counters, command).calls += 1;
    if (reply instanceof Promise) reply.then(finish, () => finish());
    else finish(reply);
  }
}

function showToMonitors({ args, command, server, session }: ClientCall): void {
  const { diagnostics, clock } = server;
  if (!diagnostics.hasMonitors || command.flags.includes('admin')) return;
  diagnostics.show(
    monitorLine(args, `${session.keyspace} ${session.remoteAddress}`, clock.wallUs()),
  );
}
