// Performs the effects of a committed transaction (commands/transactions/journal.ts) on the
// client's own node.
//
// If a transaction has a CONFIG SET, its journal records all events and times, and the replay keeps
// those that the settings at each position ask for.

import { assert } from '../../base/assert.ts';
import { TimeSlices } from '../../base/host/time-slices.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { Actor, Dot } from '../../dynamo/causality/dot.ts';
import type { Rank } from '../../dynamo/causality/rank.ts';
import type { KeyRank } from '../commands/key-rank.ts';
import { wordAt } from '../commands/logged-words.ts';
import type { Reply } from '../commands/replies/reply.ts';
import { commandOf } from '../commands/run-commands.ts';
import type { JournalContent, JournalEntry } from '../commands/transactions/journal.ts';
import type { TransactionResult } from '../commands/transactions/transaction-result.ts';
import { callsOf, countError, countTime } from '../diagnostics/counters.ts';
import type { ClientCall } from '../server-state/client-call.ts';
import { logDenial } from '../server-state/client-rights.ts';
import { NO_TOPICS, type Topics } from '../services/pubsub/topics.ts';
import type { ChannelScope } from '../sessions/listener.ts';
import type { LocalRunner } from './leader-work.ts';

export interface Replay {
  readonly call: ClientCall;
  /** The topics on which the transaction was expected to publish. */
  readonly topics: Topics;
  /** Whether client tracking knew of the key before it was read. */
  wasTracked(key: Buffer): boolean;
  readonly localRunner: LocalRunner | undefined;
  readonly onWrite?: ((dot: Dot) => void) | undefined;
  readonly onRank?: ((rank: Rank) => void) | undefined;
  /** Called when the transaction has published its events and messages, or has failed to. */
  onPublished(): void;
}

/** A longer journal is replayed in time slices. */
const UNSLICED_ENTRIES_MAX = 64;

/** Returns the reply of the transaction, with the replies of its local commands. */
export function replayJournal(replay: Replay, result: TransactionResult): MaybePromise<Reply> {
  const { entries } = result.journal;
  const { proposal } = replay.call;
  countReads(replay.call, result.journal);
  // The messages of a connection are published in the order of its commands.
  const earlier = hasOrderedEffects(result) ? proposal?.whenFirst() : undefined;
  if (earlier !== undefined || entries.length > UNSLICED_ENTRIES_MAX || entries.some(maySlowDown)) {
    return replayInSlices(replay, result, earlier);
  }
  const isRanked = beginPublishing(replay, entries);
  try {
    for (const entry of entries) perform(replay, entry);
  } finally {
    endPublishing(replay, isRanked);
  }
  return result.reply;
}

/** Performs the effects of a read without the leader, after those of the earlier commands. */
export function replayRead(call: ClientCall, journal: JournalContent): void {
  countReads(call, journal);
  for (const entry of journal.entries)
    perform({ call, topics: NO_TOPICS, wasTracked: () => true }, entry);
}

/** Whether the transaction has inspected keys without naming them. */
export function hasListedKeys({ server }: ClientCall, { journal }: TransactionResult): boolean {
  return journal.entries.some((entry) => {
    return entry[0] === 'call' && server.commands.named(entry[1])?.traits.listsKeys;
  });
}

/** Whether the replay must wait for the earlier commands of the connection. */
export function hasOrderedEffects({ journal }: TransactionResult): boolean {
  return journal.entries.some(isOrdered);
}

function countReads({ server: { counters } }: ClientCall, journal: JournalContent): void {
  counters.keyspaceHits += journal.keyspaceHits;
  counters.keyspaceMisses += journal.keyspaceMisses;
}

function isOrdered(entry: JournalEntry): boolean {
  return entry[0] !== 'call' && entry[0] !== 'hot' && entry[0] !== 'slow';
}

function maySlowDown(entry: JournalEntry): boolean {
  return entry[0] === 'local' || entry[0] === 'message' || entry[0] === 'flushed';
}

async function replayInSlices(
  replay: Replay,
  { journal, reply }: TransactionResult,
  earlier: Promise<void> | undefined,
): Promise<Reply> {
  const { localRunner } = replay;
  const { search } = replay.call.store;
  if (earlier !== undefined) await earlier;
  const isRanked = beginPublishing(replay, journal.entries);
  try {
    await new TimeSlices(replay.call.server.clock).forEach(journal.entries, (entry) => {
      if (entry[0] === 'flushed') return search?.definitions.dropAfterCommit(entry[1]);
      if (entry[0] !== 'local') return perform(replay, entry);
      assert(localRunner !== undefined, 'only an EXEC has local commands');
      return localRunner.runNext((local) => {
        (reply as Reply[])[entry[1]] = local;
      });
    });
  } finally {
    endPublishing(replay, isRanked);
  }
  if (localRunner !== undefined) await localRunner.finish();
  return reply;
}

/** Orders the transaction's messages by the ranks in its journal. Returns false if it has none. */
function beginPublishing(replay: Replay, entries: readonly JournalEntry[]): boolean {
  const { server, session } = replay.call;
  let ranks: KeyRank[] | undefined;
  for (const entry of entries) {
    if (entry[0] !== 'rank') continue;
    const [, keyId, originTime, originNode, time, isRead] = entry;
    const rank = { originTime, originNode, time, isRead: isRead === 1 };
    (ranks ??= []).push({ keyId, rank });
    replay.onRank?.(rank);
  }
  if (ranks !== undefined) server.publisher.beginTransaction(session.id, ranks);
  return ranks !== undefined;
}

function endPublishing(replay: Replay, isRanked: boolean): void {
  const { server, session } = replay.call;
  if (isRanked) server.publisher.endTransaction(session.id);
  replay.onPublished();
}

function perform(
  replay: Omit<Replay, 'localRunner' | 'onPublished'>,
  entry: JournalEntry,
): undefined {
  const { call } = replay;
  const { keyspace, server, session } = call;
  const { counters, diagnostics, tracking } = server;
  switch (entry[0]) {
    case 'call': {
      const { 1: name, 2: tookUs, 3: failures } = entry;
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
    case 'slow': {
      const [, args, tookUs] = entry;
      const isWholeRun = wordAt(args, 0) === wordAt(call.args, 0);
      // A leader with a later release may have commands that this node lacks.
      const found = server.commands.find(args);
      if (isWholeRun) diagnostics.slowLog.noteRun(call.args, tookUs / 1_000);
      else if (found.kind === 'command') {
        diagnostics.slowLog.offer({ args, command: found.command }, tookUs / 1_000, session);
      }
      break;
    }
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
      call.effects.events.publish(entry[1], keyspace, entry[2]);
      break;
    case 'message': {
      const scope = commandOf(server, entry[1]).traits.publishesTo as ChannelScope;
      const [, channel, text] = entry[1] as readonly [Buffer, Buffer, Buffer];
      const message = { scope, channel, text };
      server.publisher.openCommands.noteUse(replay.topics);
      server.publisher.send(session.id, message);
      break;
    }
    case 'read': {
      const [, key, actor, counter, leftMs] = entry;
      // A script has read a key that it did not declare, so a change may have gone unnoticed.
      if (!replay.wasTracked(key)) tracking.invalidateKey(session, keyspace, key);
      else tracking.afterRead(session, { keyspace, key, actor, counter }, leftMs);
      break;
    }
    case 'overwritten':
      tracking.invalidateIfTracked(session, keyspace, entry[1]);
      break;
    case 'written': {
      const [, key, actor, counter] = entry;
      tracking.afterWrite(session, { keyspace, key, actor, counter });
      replay.onWrite?.({ actor: actor as Actor, counter });
      break;
    }
  }
}
