// The log of slow commands (SLOWLOG). The duration of a command includes its wait for the disk and
// for other nodes. But the commands of a pipeline wait together, and all of them would seem slow.
// So a command that has waited is logged only for one of two reasons:
//
// - Its share of the wait is slow: the time since the previous reply of its connection, divided by
//   the number of commands that are waiting. Without a pipeline, that is its whole duration.
// - Its run on the leader was slow.

import type { Clock } from '../../base/host/host.ts';
import { Slabs } from '../../base/slabs.ts';
import type { Call } from '../commands/call.ts';
import { redacted, shortened } from '../commands/logged-words.ts';
import type { Session } from '../sessions/session.ts';

export interface SlowCommand {
  readonly id: number;
  /** Unix time in microseconds. */
  readonly atUs: number;
  readonly tookUs: number;
  readonly words: readonly Buffer[];
  readonly client: string;
  readonly clientName: string;
}

interface Wait {
  readonly tookMs: number;
  readonly nowMs: number;
  /** The number of the connection's waiting commands, including this command. */
  readonly waitingCount: number;
}

/** Maximum number of entries regardless of slowlog-max-len, because each takes up to 10 KB. */
const ENTRIES_MAX = 10_000;
/** Lowest threshold for sampling. Below it most commands are slow, so a sample would mislead. */
const SAMPLED_US_MIN = 1_000;

export class SlowLog {
  /** The slow log threshold in microseconds; a negative number disables the log. */
  slowerThanUs = 10_000;
  lengthMax = 128;
  /** The logged commands by their consecutive ids, oldest first. */
  readonly #commands = new Map<number, SlowCommand>();
  /** The words of the unanswered commands whose run on the leader was slow. */
  readonly #slowRuns = new WeakSet<readonly Buffer[]>();
  #nextId = 0;
  readonly #clock: Pick<Clock, 'wallUs'>;
  readonly #slabs = new Slabs();

  constructor(clock: Pick<Clock, 'wallUs'>) {
    this.#clock = clock;
  }

  get length(): number {
    return this.#commands.size;
  }

  /** The number of commands that have ever been logged. */
  get total(): number {
    return this.#nextId;
  }

  get capacity(): number {
    return Math.min(this.lengthMax, ENTRIES_MAX);
  }

  /** Returns up to `count` entries, newest first. */
  latest(count: number): readonly SlowCommand[] {
    return [...this.#commands.values()].reverse().slice(0, count);
  }

  clear(): void {
    this.#commands.clear();
  }

  /** Whether every command must be timed, including fast-path commands. */
  get isExhaustive(): boolean {
    return this.slowerThanUs >= 0 && this.slowerThanUs < SAMPLED_US_MIN;
  }

  isSlow(tookMs: number): boolean {
    return this.slowerThanUs >= 0 && Math.round(tookMs * 1_000) >= this.slowerThanUs;
  }

  /** Records how long the leader has run a command, before the command ends. */
  noteRun(args: readonly Buffer[], tookMs: number): void {
    if (this.isSlow(tookMs)) this.#slowRuns.add(args);
  }

  hasSlowRun(args: readonly Buffer[]): boolean {
    return this.#slowRuns.has(args);
  }

  /** Records the end of a command's wait, and returns whether its share of the wait was slow. */
  endWait(session: Session, { tookMs, nowMs, waitingCount }: Wait): boolean {
    const shareMs = Math.min(tookMs, nowMs - session.waitEndedMs) / waitingCount;
    session.waitEndedMs = nowMs;
    return this.isSlow(this.isExhaustive ? tookMs : shareMs);
  }

  /** Logs a command if it was slow. The arguments are copied, so they may change afterwards. */
  offer({ args, command }: Pick<Call, 'args' | 'command'>, tookMs: number, session: Session): void {
    if (!this.isSlow(tookMs)) return;
    if (command.traits.isSlowByRequest) return;
    // Redis logs the commands of a transaction instead of EXEC. Here the commit belongs to none of
    // those commands, so EXEC is logged too if it is really slow.
    if (command.traits.transactionStep === 'commit' && this.slowerThanUs === 0) return;
    const id = this.#nextId++;
    this.#commands.set(id, {
      id,
      atUs: this.#clock.wallUs(),
      tookUs: Math.round(tookMs * 1_000),
      words: shortened(redacted(command, args), this.#slabs),
      client: session.remoteAddress,
      clientName: session.name,
    });
    while (this.length > this.capacity) this.#commands.delete(this.#nextId - this.length);
  }
}
