// MULTI, EXEC, DISCARD, WATCH and UNWATCH. Between MULTI and EXEC, run-command.ts queues every
// other command. routing/exec.ts executes them.

import { TimeSlices } from '../../../base/host/time-slices.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { keyspaceAt } from '../../../dynamo/protocol/keyspace.ts';
import type { GetOutcome } from '../../../dynamo/protocol/request.ts';
import type { UserBudget } from '../../../parts/access/user-shares.ts';
import { NO_RANGES } from '../../../parts/datatypes/strings/excerpt.ts';
import { NO_KEYS } from '../../../redis/commands/command.ts';
import { MANY_ARGUMENTS_MAX } from '../../../redis/commands/command-size.ts';
import { allKeys } from '../../../redis/commands/key-specs.ts';
import { readFailedReply, replyOf } from '../../../redis/commands/replies/error-replies.ts';
import { error, OK, type Reply } from '../../../redis/commands/replies/reply.ts';
import { KEYLESS_NO_SCRIPT, NEVER_QUEUED } from '../../../redis/commands/trait-families.ts';
import { watchedVersionOf } from '../../../redis/commands/transactions/key-version.ts';
import { exec } from '../../../redis/routing/exec.ts';
import { type ClientCall, serverCommands } from '../../../redis/server-state/client-call.ts';
import {
  forgetTransaction,
  OpenTransaction,
  unwatchAll,
  watchedBytes,
} from '../../../redis/sessions/open-transaction.ts';

const FLAGS = 'noscript loading stale fast allow_busy';
const WATCHED_MAX = 100_000;
/** The reads of this many watched keys share a round trip, unless the node is busy. */
const CONCURRENT_READS_MAX = 32;
const WATCH_NEEDS_MAJORITY = replyOf(
  'NO_ANSWER',
  'WATCH must see the writes of other data centers, so it needs a majority of all replicas, and ' +
    'too few have responded; the next EXEC will do nothing',
);
const TOO_MANY_WATCHED = replyOf(
  'VALUE_TOO_LARGE',
  `a connection can watch at most ${WATCHED_MAX} keys (Send UNWATCH, and watch fewer keys.)`,
);
const NO_MEMORY = replyOf(
  'OVERLOADED',
  'the memory budget for watched keys and open transactions is exhausted (Send UNWATCH, and ' +
    'try again.)',
);

export const TRANSACTION_COMMANDS = serverCommands('transactions', [
  {
    name: 'exec',
    arity: 1,
    flags: 'noscript loading stale skip_slowlog',
    keys: NO_KEYS,
    traits: {
      ...NEVER_QUEUED,
      order: 'transaction',
      transactionStep: 'commit',
      maySelect: true,
      crossesKeyspaces: true,
    },
    summary: 'Executes the queued commands atomically.',
    since: '1.2.0',
    run: exec,
  },
  {
    name: 'multi',
    arity: 1,
    flags: FLAGS,
    keys: NO_KEYS,
    traits: { ...NEVER_QUEUED, order: 'transaction', transactionStep: 'begin' },
    summary: 'Starts a transaction: later commands are queued until EXEC.',
    since: '1.2.0',
    run(call) {
      const { session } = call;
      if (session.transaction !== undefined) return error('ERR MULTI calls can not be nested');
      session.transaction = new OpenTransaction(budgetOf(call));
      return OK;
    },
  },
  {
    name: 'discard',
    arity: 1,
    flags: FLAGS,
    keys: NO_KEYS,
    traits: { ...NEVER_QUEUED, transactionStep: 'abort' },
    summary: 'Discards the queued commands and ends the transaction.',
    since: '2.0.0',
    run({ session }) {
      if (session.transaction === undefined) return error('ERR DISCARD without MULTI');
      forgetTransaction(session);
      return OK;
    },
  },
  {
    name: 'watch',
    arity: -2,
    flags: FLAGS,
    keys: allKeys('RO'),
    traits: { ...NEVER_QUEUED, order: 'exclusive', argumentsMax: MANY_ARGUMENTS_MAX },
    syntax: 'key [key ...]',
    summary: 'Makes the next EXEC abort if one of these keys has changed by then.',
    since: '2.2.0',
    complexity: 'O(N) for N keys',
    run: watch,
  },
  {
    name: 'unwatch',
    arity: 1,
    flags: FLAGS,
    keys: NO_KEYS,
    traits: { ...KEYLESS_NO_SCRIPT, order: 'barrier' },
    summary: 'Stops watching all keys.',
    since: '2.2.0',
    run({ session }) {
      unwatchAll(session);
      return OK;
    },
  },
]);

async function watch(call: ClientCall): Promise<Reply> {
  const { args, server, session, store } = call;
  if (session.transaction !== undefined) return error('ERR WATCH inside MULTI is not allowed');
  const { keyspace } = session;
  // A stream sends the reads to the leader, which replies once every read quorum has the value.
  // Otherwise a later GET could return an older value than the version that EXEC compares.
  const stream = {};
  const read = async (key: Buffer) => store.get({ keyspace, key, stream, ranges: NO_RANGES });
  const slices = new TimeSlices(server.clock);
  for (let from = 1; from < args.length;) {
    // The first read must take its permit at once, because the command has just been admitted.
    const tick = slices.next();
    if (tick !== undefined) await tick;
    const count = store.gate.hasSparePermits ? CONCURRENT_READS_MAX : 1;
    const keys = args
      .slice(from, from + count)
      .filter((key) => !session.watched.has(nameOf(keyspace, key)))
      .map((key) => Buffer.from(key));
    from += count;
    const outcomes = await Promise.all(keys.map(read));
    // The connection may have closed and released its keys.
    if (session.isClosed) return null;
    for (const [at, outcome] of outcomes.entries()) {
      const failure = addWatched(call, keys[at] as Buffer, outcome);
      if (failure !== undefined) return failure;
    }
  }
  return OK;
}

/** Returns an error if the key cannot be watched. */
function addWatched(call: ClientCall, key: Buffer, read: GetOutcome): Reply | undefined {
  const { keyspace, session, store } = call;
  if (read.kind === 'no-answer') {
    if (!keyspaceAt(store.keyspaces, keyspace)?.isActiveActive) return readFailedReply(read);
    // An EXEC that is pipelined behind the failure could otherwise succeed without a majority.
    session.hasFailedWatch = true;
    return WATCH_NEEDS_MAJORITY;
  }
  const name = nameOf(keyspace, key);
  const memory = budgetOf(call);
  // The command may repeat the key, or a concurrent WATCH may have added it.
  if (session.watched.has(name)) return undefined;
  if (session.watched.size >= WATCHED_MAX) return TOO_MANY_WATCHED;
  if (!memory.take(watchedBytes(key))) return NO_MEMORY;
  const version = watchedVersionOf(read);
  session.watched.set(name, { keyspace, key, version, context: read.context, memory });
  return undefined;
}

function budgetOf({ server, session }: ClientCall): UserBudget {
  return server.transactionShares.limit(server.transactionMemory, session.account.name);
}

function nameOf(keyspace: KeyspaceNumber, key: Buffer): string {
  return `${keyspace}:${key.toString('latin1')}`;
}
