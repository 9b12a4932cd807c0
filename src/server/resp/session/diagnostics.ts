// Tools with which operators inspect a running server, shared by all its connections: the slow log
// (SLOWLOG), hot keys, command monitors (MONITOR), and client pauses (CLIENT PAUSE).

import { Slabs } from '../../../base/slabs.ts';
import type { CommandSpec } from '../../../commands/command-spec.ts';
import { redacted, shortened, wordAt } from '../../../commands/logged-words.ts';
import type { Clock } from '../../../host/host.ts';
import { HotKeys } from './hot-keys.ts';
import { LatencyMonitor } from './latency-monitor.ts';
import { RateMeter } from './rate-meter.ts';
import type { Session } from './session.ts';

export interface SlowCommand {
  readonly id: number;
  /** Unix time in microseconds. */
  readonly atUs: number;
  readonly tookUs: number;
  readonly words: readonly Buffer[];
  readonly client: string;
  readonly clientName: string;
}

/** Maximum number of entries regardless of slowlog-max-len, because each takes up to 10 KB. */
const ENTRIES_MAX = 10_000;
/** Lowest threshold for sampling. Below it most commands are slow, so a sample would mislead. */
const SAMPLED_US_MIN = 1_000;

export class SlowLog {
  /** The slow log threshold in microseconds; a negative number disables the log. */
  slowerThanUs = 10_000;
  lengthMax = 128;
  /** The logged commands, oldest first. */
  #commands: SlowCommand[] = [];
  #nextId = 0;
  readonly #clock: Pick<Clock, 'wallUs'>;
  readonly #slabs = new Slabs();

  constructor(clock: Pick<Clock, 'wallUs'>) {
    this.#clock = clock;
  }

  get length(): number {
    return this.#commands.length;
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
    return this.#commands.toReversed().slice(0, count);
  }

  clear(): void {
    this.#commands = [];
  }

  /** Whether every command must be timed, including fast-path commands. */
  get isExhaustive(): boolean {
    return this.slowerThanUs >= 0 && this.slowerThanUs < SAMPLED_US_MIN;
  }

  isSlow(tookMs: number): boolean {
    return this.slowerThanUs >= 0 && Math.round(tookMs * 1_000) >= this.slowerThanUs;
  }

  /** Logs a command if it was slow. The arguments are copied, so they may change afterwards. */
  offer(args: readonly Buffer[], tookMs: number, session: Session): void {
    if (!this.isSlow(tookMs)) return;
    const name = wordAt(args, 0);
    // WAIT is slow by request. Redis logs the commands of a transaction instead of EXEC; here the
    // commit belongs to none of those commands, so EXEC is logged too if it is really slow.
    if (name.startsWith('wait') || (name === 'exec' && this.slowerThanUs === 0)) return;
    this.#commands.push({
      id: this.#nextId++,
      atUs: this.#clock.wallUs(),
      tookUs: Math.round(tookMs * 1_000),
      words: shortened(redacted(args), this.#slabs),
      client: session.remoteAddress,
      clientName: session.name,
    });
    this.#commands.splice(0, this.#commands.length - this.capacity);
  }
}

export interface PauseRequest {
  readonly ms: number;
  readonly isForWrites: boolean;
}

interface Pause {
  readonly isForWrites: boolean;
  readonly untilMs: number;
  readonly waiting: WeakSet<Session>;
  readonly over: Promise<void>;
  readonly end: () => void;
}

export class Diagnostics {
  readonly slowLog: SlowLog;
  readonly latency: LatencyMonitor;
  readonly hotKeys = new HotKeys();
  readonly rates = new RateMeter();
  /** Set while another process of the machine has a connection that runs MONITOR. */
  relayLine: ((line: string) => void) | undefined;
  /** Maps each connection that runs MONITOR to the function that sends it a line. */
  readonly #watchers = new Map<Session, (line: string) => void>();
  #pause: Pause | undefined;

  constructor(clock: Pick<Clock, 'wallMs' | 'wallUs'>) {
    this.slowLog = new SlowLog(clock);
    this.latency = new LatencyMonitor(clock);
  }

  /** Whether the fast path must be bypassed, so that diagnostics see every command. */
  get bypassesFastPath(): boolean {
    return this.hasMonitors || this.#pause !== undefined || this.slowLog.isExhaustive;
  }

  get hasPause(): boolean {
    return this.#pause !== undefined;
  }

  get hasMonitors(): boolean {
    return this.#watchers.size > 0 || this.relayLine !== undefined;
  }

  /** Returns a promise if the command must wait for the end of a pause. */
  pauseOf(command: CommandSpec, session: Session, isWrite: () => boolean) {
    const pause = this.#pause;
    if (pause === undefined || !mayBePaused(command, session)) return undefined;
    if (pause.isForWrites && !isWrite()) return undefined;
    pause.waiting.add(session);
    return pause.over;
  }

  /** Whether a command of the connection waits for the end of a pause. */
  isPaused(session: Session): boolean {
    return this.#pause?.waiting.has(session) === true;
  }

  /** Sends a line to the connections that run MONITOR. */
  show(line: string): void {
    this.relayLine?.(line);
    for (const [watcher, send] of this.#watchers) {
      if (watcher.isClosed) this.#watchers.delete(watcher);
      else send(line);
    }
  }

  stopWatching(session: Session): void {
    session.isMonitor = false;
    this.#watchers.delete(session);
  }

  watch(session: Session, send: (line: string) => void): void {
    session.isMonitor = true;
    this.#watchers.set(session, send);
  }

  /**
   * Pauses clients. A second pause can extend the first or make it stricter, but never shorten it.
   */
  pause(clock: Clock, ms: number, isForWrites: boolean): void {
    const previous = this.#pause;
    const nowMs = clock.monotonicMs();
    const untilMs = Math.max(nowMs + ms, previous?.untilMs ?? 0);
    const { promise: over, resolve } = Promise.withResolvers<void>();
    const timer = clock.after(untilMs - nowMs, () => this.resume());
    const end = () => {
      timer.cancel();
      resolve();
    };
    this.#pause = {
      isForWrites: isForWrites && previous?.isForWrites !== false,
      untilMs,
      waiting: new WeakSet(),
      over,
      end,
    };
    // Commands that waited for the previous pause are checked again.
    previous?.end();
  }

  remainingPause(clock: Clock): PauseRequest | undefined {
    if (this.#pause === undefined) return undefined;
    const { isForWrites, untilMs } = this.#pause;
    return { ms: Math.max(0, untilMs - clock.monotonicMs()), isForWrites };
  }

  resume(): void {
    const pause = this.#pause;
    this.#pause = undefined;
    pause?.end();
  }
}

function mayBePaused(command: CommandSpec, { transaction }: Session): boolean {
  // CLIENT commands are never paused, so that CLIENT UNPAUSE gets through.
  if (command.name.startsWith('client')) return false;
  // Commands between MULTI and EXEC are only queued, and must keep their order.
  return transaction === undefined || command.name === 'exec';
}
