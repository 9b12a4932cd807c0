// Runs the command of a client, and records the call for INFO commandstats, LATENCY HISTOGRAM,
// SLOWLOG and MONITOR. Commands that are rejected or only queued do not pass through here, and the
// commands that run in a transaction are recorded in its journal instead.

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { sampleKeys, touchKeys } from '../../../commands/command-keys.ts';
import { monitorLine } from '../../../commands/logged-words.ts';
import { isError, type Reply } from '../../../commands/replies/reply.ts';
import { routeCommand } from '../routing/route-command.ts';
import { type OnReply, sendSingleCommand } from '../routing/single-command.ts';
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
  const { command, server } = call;
  const isShownFirst = !server.diagnostics.hasMonitors || !SHOWN_AFTERWARDS.has(command.name);
  if (isShownFirst) showToMonitors(call);
  recordKeys(call);
  const fromMs = server.clock.monotonicMs();
  const finish = (reply?: Reply) => {
    recordEnd(call, fromMs, reply);
    // The pipeline counts the errors that it sends.
    if (isQueued && reply !== undefined && isError(reply) && !reply.isCounted) {
      countError(server.counters, reply.text, 1);
    }
    if (!isShownFirst) showToMonitors(call);
  };
  let reply: Reply | Promise<Reply> | undefined;
  try {
    reply = routeCommand(call);
    return reply;
  } finally {
    // As in Redis, INFO does not include itself, and CONFIG RESETSTAT is the first call.
    callsOf(server.counters, command).calls += 1;
    if (reply instanceof Promise) reply.then(finish, () => finish());
    else finish(reply);
  }
}

/** Like runRecorded(), on the short path: see sendSingleCommand(). */
export function sendRecorded(call: ClientCall, onReply: OnReply): boolean {
  const fromMs = call.server.clock.monotonicMs();
  const isSent = sendSingleCommand(call, (reply) => {
    if (reply instanceof Promise) {
      const finish = (each?: Reply) => recordEnd(call, fromMs, each);
      reply.then(finish, () => finish());
    } else recordEnd(call, fromMs, reply);
    onReply(reply);
  });
  if (!isSent) return false;
  recordKeys(call);
  callsOf(call.server.counters, call.command).calls += 1;
  return true;
}

function recordKeys(call: ClientCall): void {
  const { command, server, session } = call;
  if (command.keys.first !== 0 && isNextTimed(callsOf(server.counters, command))) {
    for (const key of sampleKeys(call)) server.diagnostics.hotKeys.record(session.keyspace, key);
  }
  touchKeys(call);
}

/** `reply` is undefined if the handler has thrown. */
function recordEnd(call: ClientCall, fromMs: number, reply: Reply | undefined): void {
  const { args, command, server, session } = call;
  const { clock, counters, diagnostics } = server;
  const tookMs = Math.max(0, clock.monotonicMs() - fromMs - session.blockedMs);
  session.blockedMs = 0;
  const counts = callsOf(counters, command);
  countTime(counts, tookMs);
  if (reply === undefined || isError(reply)) counts.failed += 1;
  diagnostics.slowLog.offer(args, tookMs, session);
  // WAIT is slow by request.
  if (!command.name.startsWith('wait')) diagnostics.latency.offer(command.flags, tookMs);
}

function showToMonitors({ args, command, server, session }: ClientCall): void {
  const { diagnostics, clock } = server;
  if (!diagnostics.hasMonitors || command.flags.includes('admin')) return;
  diagnostics.show(
    monitorLine(args, `${session.database} ${session.remoteAddress}`, clock.wallUs()),
  );
}
