// Performs the effects of a committed transaction (commands/transactions/journal.ts) on the
// client's own node.
//
// If a transaction has a CONFIG SET, its journal records all events and times, and the replay keeps
// those that the settings at each position ask for.

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { TimeSlices } from '../../../commands/time-slices.ts';
import type { JournalContent, JournalEntry } from '../../../commands/transactions/journal.ts';
import { commandOf } from '../../../commands/transactions/run-commands.ts';
import type { ClientCall, ServerCommand } from '../session/client-call.ts';
import { logDenial } from '../session/client-rights.ts';
import { callsOf, countError, countTime } from '../session/counters.ts';

export interface ReplayOptions {
  /** Whether client tracking knew of the key before it was read. */
  wasTracked(key: Buffer): boolean;
  /** Runs the next command of the transaction that did not go to the leader. */
  runLocal(replyIndex: number): MaybePromise<void>;
}

export function replayJournal(
  call: ClientCall,
  { entries, keyspaceHits, keyspaceMisses }: JournalContent,
  options: ReplayOptions,
): MaybePromise<void> {
  const { clock, counters } = call.server;
  counters.keyspaceHits += keyspaceHits;
  counters.keyspaceMisses += keyspaceMisses;
  if (entries.length === 0) return undefined;
  return new TimeSlices(clock).forEach(entries, (entry) => {
    return entry[0] === 'local' ? options.runLocal(entry[1]) : perform(call, entry, options);
  });
}

function perform(
  call: ClientCall,
  entry: Exclude<JournalEntry, { 0: 'local' }>,
  { wasTracked }: ReplayOptions,
): undefined {
  const { keyspace, server, session } = call;
  const { counters, diagnostics, tracking } = server;
  switch (entry[0]) {
    case 'call': {
      const [, name, tookUs, failures] = entry;
      const counts = callsOf(counters, { name });
      counts.calls += 1;
      counts.failed += failures;
      countTime(counts, tookUs / 1_000);
      break;
    }
    case 'rejected':
      callsOf(counters, { name: entry[1] }).rejected += 1;
      break;
    case 'error':
      countError(counters, entry[1], 1);
      break;
    case 'slow':
      diagnostics.slowLog.offer(entry[1], entry[2] / 1_000, session);
      break;
    case 'hot':
      diagnostics.hotKeys.record(keyspace, entry[1]);
      break;
    case 'denied': {
      const [, reason, context, object] = entry;
      logDenial(call, { reason, context, object });
      break;
    }
    case 'monitor':
      diagnostics.show(entry[1]);
      break;
    case 'event':
      server.events.publish(entry[1], keyspace, entry[2]);
      break;
    case 'message': {
      const command = commandOf(server, entry[1]) as ServerCommand;
      command.run?.({ ...call, command, args: entry[1] });
      break;
    }
    case 'read': {
      const [, key, actor, counter, leftMs] = entry;
      // A script has read a key that it did not declare, so a change may have gone unnoticed.
      if (!wasTracked(key)) tracking.invalidateKey(session, keyspace, key);
      else tracking.afterRead(session, { keyspace, key, actor, counter }, leftMs);
      break;
    }
    case 'written': {
      const [, key, actor, counter] = entry;
      tracking.afterWrite(session, { keyspace, key, actor, counter });
      break;
    }
  }
}
