// Lets equal reads of collections that need the leader share one run, and one copy of its reply.
//
//   no other connection has an equal read open ──► it runs alone
//   otherwise ──► it waits for its turn ──► joins the next run ──► reply or timeout
//                                                      └─ other failure ──► it runs alone
//
// A run is sent after all of its reads have arrived and have had their turn, so its instant is
// right for each of them. It belongs to no client queue, so no client can hold up another.

import type { MaybePromise } from '../../base/maybe-promise.ts';
import { keysOf } from '../commands/command-keys.ts';
import { isUnserved } from '../commands/replies/error-replies.ts';
import { bytesOf, type Reply } from '../commands/replies/reply.ts';
import type { TransactionResult } from '../commands/transactions/transaction-result.ts';
import { type ClientCall, SENT } from '../server-state/client-call.ts';
import type { ClientCommand } from './client-command.ts';
import { runOnLeader } from './leader-call.ts';
import type { LeaderWork } from './leader-work.ts';
import { replayRead } from './replay-journal.ts';

/** A reply of this size costs more than the round trips for which sharing may delay a read. */
const LONG_REPLY_BYTES = 32 * 1024;
/** Longer commands are rarely equal. */
const COMMAND_MAX = { words: 64, bytes: 1_024 };
/** A full table of the reads with long replies is cleared. */
const LONG_NAMES_MAX = 1_024;
const ALONE: LeaderWork = {};

/** The reads of one node, by the names that nameOfRead() gives them. */
interface ReadTable {
  readonly open: Map<string, EqualReads>;
  /** The reads whose last reply was long. */
  readonly longNames: Set<string>;
}

interface Timeout {
  readonly kind: 'timeout';
  readonly reply: Reply;
}

const tablesByServer = new WeakMap<object, ReadTable>();
/** By client queue, the last run that the cluster has not served. */
const lastTimeouts = new WeakMap<object, Timeout>();

/** Whether the reply of a command on collections depends only on its name in nameOfRead(). */
export function isShareable({ args, command }: ClientCall): boolean {
  if (!command.flags.includes('readonly') || command.traits.hasPrivateReply) return false;
  return args.length <= COMMAND_MAX.words && bytesOf(args) <= COMMAND_MAX.bytes;
}

/** Passes the reply to `command` later. The command must have a place in its client queue. */
export function readOnLeader(call: ClientCall, command: ClientCommand): Reply {
  let table = tablesByServer.get(call.server);
  if (table === undefined) {
    table = { open: new Map(), longNames: new Set() };
    tablesByServer.set(call.server, table);
  }
  const name = nameOfRead(call);
  (table.open.get(name) ?? new EqualReads(table, name)).add({ call, command });
  return SENT;
}

/** Returns a name that only reads with the same reply have. */
export function nameOfRead({ args, command, isTracked, keyspace, session }: ClientCall): string {
  const { isHttp, isNoTouch, protocol } = session;
  let name = `${command.name} ${keyspace} ${protocol} ${isHttp} ${isNoTouch} ${isTracked}`;
  for (let at = 1; at < args.length; at++) {
    const word = args[at] as Buffer;
    name += ` ${word.length}:${word.toString('latin1')}`;
  }
  return name;
}

interface Read {
  readonly call: ClientCall;
  readonly command: ClientCommand;
}

class EqualReads {
  readonly #table: ReadTable;
  readonly #name: string;
  /** The number of reads without a reply, by client queue. No count is 0. */
  readonly #openCounts = new Map<object, number>();
  #hasShortReply = false;
  /** The last series of consecutive reads of one connection, while it waits for its turn. */
  #series: Read[] | undefined;
  /** The reads of the next run, and the number of shared runs that are under way. */
  readonly #waiting: Read[] = [];
  #runCount = 0;

  constructor(table: ReadTable, name: string) {
    this.#table = table;
    this.#name = name;
  }

  add(read: Read): void {
    const { command } = read;
    this.#addToOpenCount(command, 1);
    if (this.#openCounts.size === 1) {
      this.#table.open.set(this.#name, this);
      this.#runAlone(read);
    } else if (this.#series?.at(-1)?.command.next === command) this.#series.push(read);
    else if (this.#isLong || command.countEarlier() === 0) void this.#awaitTurn([read]);
    else this.#runAlone(read);
  }

  #addToOpenCount({ queue }: ClientCommand, change: number): void {
    const count = (this.#openCounts.get(queue) ?? 0) + change;
    if (count === 0) this.#openCounts.delete(queue);
    else this.#openCounts.set(queue, count);
  }

  get #isLong(): boolean {
    return this.#table.longNames.has(this.#name);
  }

  async #awaitTurn(series: Read[]): Promise<void> {
    const { call, command } = series[0] as Read;
    const earlierTimeout = lastTimeouts.get(command.queue);
    this.#series = series;
    // Even without earlier commands, this lets the commands that have arrived together be seen.
    await command.whenFirst();
    if (this.#series === series) this.#series = undefined;
    // The reads of a pipeline must not time out one after the other.
    const timeout = lastTimeouts.get(command.queue);
    if (timeout !== undefined && timeout !== earlierTimeout) {
      this.#passOnTimeout(series, timeout);
      return;
    }
    // A short read rather shares the round trips of the commands behind it.
    const delaysOthers = !this.#isLong && series.at(-1)?.command.next !== undefined;
    if (delaysOthers) {
      for (const read of series) this.#runAlone(read);
      return;
    }
    if (this.#waiting.length === 0) call.server.clock.atTickEnd(() => this.#startRun());
    this.#waiting.push(...series);
  }

  /** Reads that may be long wait for the previous run, so that more of them share the next run. */
  #startRun(): void {
    if (this.#waiting.length === 0 || (this.#runCount > 0 && !this.#hasShortReply)) return;
    void this.#runShared(this.#waiting.splice(0));
  }

  async #runShared(reads: Read[]): Promise<void> {
    this.#runCount += 1;
    for (const { call } of reads) if (call.isTracked) trackKeys(call);
    const result = await fetchResult((reads[0] as Read).call);
    this.#runCount -= 1;
    if (result === undefined) {
      // Each read gets its own retries and its own error, and does not wait for a second failure.
      for (const read of reads.concat(this.#waiting.splice(0))) this.#runAlone(read);
      return;
    }
    if (result.kind === 'timeout') this.#passOnTimeout(reads, result);
    else this.#passOnResult(reads, result);
    this.#startRun();
  }

  #passOnTimeout(reads: readonly Read[], timeout: Timeout): void {
    for (const { command } of reads) {
      lastTimeouts.set(command.queue, timeout);
      this.#answer(command, timeout.reply);
    }
  }

  #passOnResult(reads: readonly Read[], result: TransactionResult): void {
    this.#noteSize(result.reply);
    for (const { call, command } of reads) {
      replayRead(call, result.journal);
      this.#answer(command, result.reply);
    }
  }

  #runAlone(read: Read): void {
    const { call, command } = read;
    const onReply = (reply: MaybePromise<Reply>) => {
      if (reply instanceof Promise) reply.then(onReply, () => this.#answer(command, reply));
      else if (isUnserved(reply)) this.#passOnTimeout([read], { kind: 'timeout', reply });
      else {
        this.#noteSize(reply);
        this.#answer(command, reply);
      }
    };
    let reply: MaybePromise<Reply>;
    try {
      reply = runOnLeader(call, ALONE, { onReply });
    } catch (thrown) {
      reply = Promise.reject(thrown);
    }
    if (reply !== SENT) onReply(Promise.resolve(reply));
  }

  #noteSize(reply: Reply): void {
    const { longNames } = this.#table;
    this.#hasShortReply = bytesOf(reply) < LONG_REPLY_BYTES;
    if (longNames.size >= LONG_NAMES_MAX) longNames.clear();
    if (this.#hasShortReply) longNames.delete(this.#name);
    else longNames.add(this.#name);
  }

  #answer(command: ClientCommand, reply: MaybePromise<Reply>): void {
    this.#addToOpenCount(command, -1);
    if (this.#openCounts.size === 0) this.#table.open.delete(this.#name);
    command.onReply(reply);
  }
}

function trackKeys(call: ClientCall): void {
  for (const key of keysOf(call.command, call.args)) call.effects.beforeRead(call, key);
}

/**
 * Runs a read outside its client queue, without its effects. Returns undefined after a failure
 * other than a timeout.
 */
async function fetchResult(call: ClientCall): Promise<TransactionResult | Timeout | undefined> {
  let result: TransactionResult | undefined;
  const takeResult = (done: TransactionResult) => {
    result = done;
    return done.reply;
  };
  try {
    const reply = await runOnLeader({ ...call, proposal: undefined }, { takeResult });
    return result ?? (isUnserved(reply) ? { kind: 'timeout', reply } : undefined);
  } catch {
    // The reads meet the error again when they run alone.
    return undefined;
  }
}
