// Runs the handler of a command and records the call for INFO commandstats, LATENCY HISTOGRAM,
// SLOWLOG and MONITOR. Commands from clients, transactions and scripts all pass through here;
// commands that are rejected or only queued do not. Inside a program the record goes into the
// journal, and reaches the statistics after the commit.

import type { Call, Command } from '../../../commands/command.ts';
import { keysOf } from '../../../commands/command-keys.ts';
import { isError, type Reply } from '../../../commands/replies/reply.ts';
import type { Journal } from '../../../commands/transactions/journal.ts';
import { CALLS_PER_TIMED, callsOf, countTime, isNextTimed, type RespCounters } from './counters.ts';
import { monitorLine } from './diagnostics.ts';

export type Caller = 'client' | 'transaction' | 'script';

/**
 * MONITOR shows these commands after they have run, as in Redis: SELECT in its new database, EXEC
 * after its commands.
 */
const SHOWN_AFTERWARDS = new Set(['select', 'exec', 'reset']);
/**
 * Commands that do not update a key's access time. As in Redis, inspecting a key does not count as
 * using it. A new value has its own timestamp, and a script's commands touch their own keys.
 */
const NOT_TOUCHING = new Set([
  ...['set', 'setex', 'psetex', 'mset', 'kv.put'],
  ...['exists', 'type', 'ttl', 'pttl', 'expiretime', 'pexpiretime', 'watch', 'del', 'unlink'],
  ...['object|encoding', 'object|freq', 'object|idletime', 'object|refcount', 'memory|usage'],
  ...['eval', 'evalsha', 'eval_ro', 'evalsha_ro', 'fcall', 'fcall_ro', 'spublish', 'ssubscribe'],
]);
/** Maximum number of keys of one command that statistics sample. */
const SAMPLED_KEYS_MAX = 1_024;
/**
 * Maximum number of distinct error prefixes that are counted, because scripts can invent prefixes.
 */
const ERROR_WORDS_MAX = 128;
const ERROR_WORD_BYTES_MAX = 64;

/** Runs and records a command. Errors of the handler propagate unchanged. */
export function runRecorded(command: Command, call: Call, caller: Caller): Reply | Promise<Reply> {
  const { args, program, server, session } = call;
  if (program !== undefined) return runJournaled(command, call, caller, program.journal);
  const { clock, counters, diagnostics } = server;
  const isShownFirst = !diagnostics.hasMonitors || !SHOWN_AFTERWARDS.has(command.name);
  if (isShownFirst) showToMonitors(command, call);
  if (command.keys.first !== 0 && isNextTimed(callsOf(counters, command))) {
    for (const key of sampleKeys(command, call)) diagnostics.hotKeys.record(session.keyspace, key);
  }
  if (call.store.limits.isOn) touchKeys(command, call);
  const fromMs = clock.monotonicMs();
  /** `reply` is undefined if the handler has thrown. */
  const finish = (reply?: Reply) => {
    const tookMs = Math.max(0, clock.monotonicMs() - fromMs - session.blockedMs);
    session.blockedMs = 0;
    const counts = callsOf(counters, command);
    countTime(counts, tookMs);
    if (reply === undefined || isError(reply)) counts.failed += 1;
    // The pipeline counts the errors that it sends.
    if (caller !== 'client' && reply !== undefined && isError(reply) && !reply.isCounted) {
      countError(counters, reply.text, 1);
    }
    diagnostics.slowLog.offer(args, tookMs, session);
    // WAIT is slow by request.
    if (command.name !== 'wait') diagnostics.latency.offer(command.flags, tookMs);
    if (!isShownFirst) showToMonitors(command, call);
  };
  let reply: Reply | Promise<Reply> | undefined;
  try {
    reply = command.run?.(call) ?? null;
    return reply;
  } finally {
    // As in Redis, INFO does not include itself, and CONFIG RESETSTAT is the first call.
    callsOf(counters, command).calls += 1;
    if (reply instanceof Promise) reply.then(finish, () => finish());
    else finish(reply);
  }
}

/** Runs a command of a program, and records it like runRecorded(), but in the journal. */
function runJournaled(
  command: Command,
  call: Call,
  caller: Caller,
  journal: Journal,
): Reply | Promise<Reply> {
  const { args, server, session } = call;
  const { clock, random } = server;
  const { monitoredAddress, slowerThanUs } = journal.options;
  if (journal.wantsMonitorLines && !command.flags.includes('admin')) {
    const from = `${session.keyspace} ${caller === 'script' ? 'lua' : monitoredAddress}`;
    journal.addMonitorLine(monitorLine(args, from, clock.wallUs()));
  }
  if (command.keys.first !== 0 && random.u32() % CALLS_PER_TIMED === 0) {
    for (const key of sampleKeys(command, call)) journal.add(['hot', key]);
  }
  if (call.store.limits.isOn) touchKeys(command, call);
  const fromMs = clock.monotonicMs();
  /** `reply` is undefined if the handler has thrown. */
  const finish = (reply?: Reply) => {
    const tookUs = Math.round((clock.monotonicMs() - fromMs) * 1_000);
    journal.add(['call', command.name, tookUs, reply === undefined || isError(reply) ? 1 : 0]);
    if (reply !== undefined && isError(reply) && !reply.isCounted)
      journal.add(['error', reply.text]);
    if (slowerThanUs >= 0 && tookUs >= slowerThanUs) journal.add(['slow', args, tookUs]);
  };
  let reply: Reply | Promise<Reply> | undefined;
  try {
    reply = command.run?.(call) ?? null;
    return reply;
  } finally {
    if (reply instanceof Promise) reply.then(finish, () => finish());
    else finish(reply);
  }
}

function showToMonitors(command: Command, { args, server, session }: Call): void {
  const { diagnostics, clock } = server;
  if (!diagnostics.hasMonitors || command.flags.includes('admin')) return;
  diagnostics.show(
    monitorLine(args, `${session.keyspace} ${session.remoteAddress}`, clock.wallUs()),
  );
}

/** Records the use of the keys of a command, for eviction. */
function touchKeys(command: Command, { args, session, store }: Call): void {
  if (NOT_TOUCHING.has(command.name) || (session.isNoTouch && command.name !== 'touch')) return;
  for (const key of keysOf(command, args)) {
    store.limits.touch(session.keyspace, { bytes: key, from: 0, length: key.length });
  }
}

export function sampleKeys(command: Command, { args }: Call): readonly Buffer[] {
  const keys = keysOf(command, args);
  return keys.length > SAMPLED_KEYS_MAX ? keys.slice(0, SAMPLED_KEYS_MAX) : keys;
}

/** Counts `count` error replies with this text for INFO errorstats. */
export function countError(counters: RespCounters, text: string, count: number): void {
  // A line break or a colon in the word would add a field to INFO.
  const [word = ''] = text
    .slice(0, ERROR_WORD_BYTES_MAX)
    .replace(/[#:\r\n]/g, '_')
    .split(' ', 1);
  const before = counters.errors.get(word);
  counters.errorReplies += count;
  if (before !== undefined) counters.errors.set(word, before + count);
  else if (counters.errors.size < ERROR_WORDS_MAX) {
    // Copy the word, because a substring would keep the whole string in memory.
    counters.errors.set(Buffer.from(word).toString(), count);
  }
}
