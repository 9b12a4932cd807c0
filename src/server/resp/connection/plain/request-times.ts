// Times fast-path requests for the command statistics and the slow log. Reading the clock for every
// request would cost too much, so it takes samples, and each request of an idle connection.

import type { ByteSpan } from '../../../../base/bytes.ts';
import type { Clock } from '../../../../base/host/host.ts';
import { commandOf } from '../../../../redis/commands/run-commands.ts';
import { type CallCounts, countTime } from '../../../../redis/diagnostics/counters.ts';
import type { RespServerInfo } from '../../../../redis/server-state/server-state.ts';
import type { RespLimits } from '../../../../redis/sessions/limits.ts';
import type { Session } from '../../../../redis/sessions/session.ts';
import { RespParser } from '../../protocol/resp-parser.ts';
import { TIMED } from './request-state.ts';
import type { RequestTable } from './request-table.ts';

export interface RequestTimesDependencies {
  readonly session: Session;
  readonly server: RespServerInfo;
  readonly clock: Clock;
}

const NO_CHUNK: Buffer = Buffer.alloc(0);

interface TimedCall {
  /** The received chunk and the key's offset in it: see argumentsAround(). */
  readonly chunk: Buffer;
  readonly keyStart: number;
  readonly counts: CallCounts;
  readonly fromMs: number;
}

export class RequestTimes {
  readonly #dependencies: RequestTimesDependencies;
  readonly #requests: RequestTable;
  readonly #timed = new Map<number, TimedCall>();
  /**
   * The command that arrived on an idle connection, while it waits for other nodes or the disk. It
   * is timed for SLOWLOG without an allocation, so no slow command is missed unless it is
   * pipelined.
   */
  readonly #leading = { reply: -1, chunk: NO_CHUNK, keyStart: 0, fromMs: 0 };

  constructor(dependencies: RequestTimesDependencies, requests: RequestTable) {
    this.#dependencies = dependencies;
    this.#requests = requests;
  }

  /** Times a request that has just started. */
  addSample(reply: number, call: TimedCall): void {
    this.#timed.set(reply, call);
    if (this.#requests.stageOf(reply) === 'open') this.#requests.addFlag(reply, TIMED);
    else this.#countTime(reply);
  }

  /** Times a request that has just started and is no sample, if the connection was idle. */
  noteStarted(reply: number, key: ByteSpan): void {
    if (reply !== this.#requests.firstNumber || this.#requests.stageOf(reply) !== 'open') return;
    const leading = this.#leading;
    leading.reply = reply;
    leading.chunk = key.bytes;
    leading.keyStart = key.from;
    leading.fromMs = this.#dependencies.clock.monotonicMs();
  }

  noteFinal(reply: number, state: number): void {
    if ((state & TIMED) !== 0) this.#countTime(reply);
    const leading = this.#leading;
    if (reply !== leading.reply) return;
    this.#logIfSlow(leading, this.#dependencies.clock.monotonicMs() - leading.fromMs);
    leading.reply = -1;
    leading.chunk = NO_CHUNK;
  }

  #countTime(reply: number): void {
    const call = this.#timed.get(reply) as TimedCall;
    this.#timed.delete(reply);
    const tookMs = this.#dependencies.clock.monotonicMs() - call.fromMs;
    countTime(call.counts, tookMs);
    this.#dependencies.server.diagnostics.latency.offer(['fast'], tookMs);
    this.#logIfSlow(call, tookMs);
  }

  #logIfSlow({ chunk, fromMs, keyStart }: Omit<TimedCall, 'counts'>, tookMs: number): void {
    const { server, session } = this.#dependencies;
    const { slowLog } = server.diagnostics;
    const wait = { tookMs, nowMs: fromMs + tookMs, waitingCount: this.#requests.count };
    if (!slowLog.endWait(session, wait)) return;
    const args = argumentsAround(chunk, keyStart, server.limits);
    if (args.length === 0) return;
    slowLog.offer({ args, command: commandOf(server, args) }, tookMs, session);
  }
}

/**
 * Returns the arguments of the fast-path command whose key begins at `keyStart`. The parser has
 * validated the command, and its first byte is the only asterisk before its key.
 */
function argumentsAround(chunk: Buffer, keyStart: number, limits: RespLimits): Buffer[] {
  const parser = new RespParser(limits);
  parser.push(chunk.subarray(chunk.lastIndexOf('*', keyStart - 1)));
  return parser.next() ?? [];
}
