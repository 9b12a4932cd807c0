// Tools with which operators inspect a running server, shared by all its connections: the slow log
// (SLOWLOG), hot keys, command monitors (MONITOR), and client pauses (CLIENT PAUSE).

import type { Clock } from '../../base/host/host.ts';
import type { CommandSpec } from '../commands/command-spec.ts';
import type { Session } from '../sessions/session.ts';
import { HotKeySampler } from './hot-key-sampler.ts';
import { LatencyMonitor } from './latency-monitor.ts';
import { RateMeter } from './rate-meter.ts';
import { SlowLog } from './slow-log.ts';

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
  readonly hotKeys = new HotKeySampler();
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
  if (command.traits.managesClients) return false;
  // Commands between MULTI and EXEC are only queued, and must keep their order.
  return transaction === undefined || command.traits.transactionStep === 'commit';
}
