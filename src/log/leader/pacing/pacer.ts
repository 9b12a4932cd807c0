// Decides when the leaders of this node begin their batches. Each batch has a fixed cost in frames
// and syncs, which exceeds the work for ten small commands.
//
// While the node has time to spare, a batch begins at the end of the tick in which its leader is
// ready. A busy node lets the queues grow instead. It begins the batches of all its groups
// together, when their previous batches are visible:
//
//   group A   │ batch    │···│ batch   │
//   group B   │ batch      │·│ batch     │
//   group C     a command waits│ batch │
//
// Such a _wave_ costs one frame for each peer and one sync, like the batch of a single group.
// After a wave of many clients, the node lingers for their next commands (linger.ts). Batches
// across groups have several steps, which coordinated-wave.ts keeps together in the same way.
//
// No guarantee depends on this file, and a lone client never waits for its timer.

import type { Clock, Timer } from '../../../base/host/host.ts';
import { Wave, type WaveOptions } from './coordinated-wave.ts';
import { Linger } from './linger.ts';

/** The period over which the utilization of the event loop is measured. */
const PERIOD_MS = 100;
/** A node counts as busy from this utilization on. Larger batches lower it by about a third. */
const BUSY_SHARE = 0.35;
/**
 * With this many clients in an average batch, a lower utilization counts as busy. Their commands
 * wait for each other anyway, and nodes that share their cores never reach a high utilization.
 */
const MANY_CLIENTS = 3;
const BUSY_SHARE_WITH_MANY_CLIENTS = 0.15;
/**
 * A wave waits at most this long for its batches, and the next wave does not wait for the groups
 * that took longer. A saturated node needs about half of it.
 */
export const WAVE_MS_MAX = 20;
/** A wave lingers at most as long as its batches have taken, and at most for this time. */
export const LINGER_MS_MAX = WAVE_MS_MAX / 2;
/** The fixed cost matters little for a batch whose commands take this long. */
const LARGE_BATCH_MS = 8;
/** A batch begins only while fewer entries than this are uncommitted. Meanwhile the queue grows. */
const UNCOMMITTED_MAX = 2;
/** The limit if a commit crosses a long link, so that commands do not wait for earlier commits. */
const FAR_UNCOMMITTED_MAX = 64;

export interface PacedLeader {
  /** The number of its entries that are not committed yet. */
  readonly uncommittedCount: number;
  /** Whether a commit needs no other data center. */
  readonly hasMajorityNearby: boolean;
  /** Whether the group spans data centers, and a commit needs another data center. */
  readonly commitsAcrossLink?: boolean;
  /** Begins a batch if there is one. The leader calls finish() when it has nothing under way. */
  beginBatch(): void;
}

export interface EndedRun {
  readonly clientCount: number;
  readonly runMs: number;
  /** Whether the batch has waited for the disk, or has had no room for all its proposals. */
  readonly isFull: boolean;
}

/** What the pacer knows about one leader. */
export class Pace {
  readonly leader: PacedLeader;
  /** `awaited`: the current wave waits for its batch. `late`: no wave waits for it. */
  state: 'resting' | 'scheduled' | 'awaited' | 'late' = 'resting';
  /** Whether its next batch belongs to a wave. */
  joinsWaves = false;
  /** Whether its last batch took longer than a wave may. */
  isSlow = false;
  startMs = 0;

  constructor(leader: PacedLeader) {
    this.leader = leader;
  }

  readonly beginAlone = (): void => {
    this.state = 'resting';
    this.leader.beginBatch();
  };
}

export class Pacer {
  readonly #clock: Clock;
  readonly #linger = new Linger();
  #state: 'resting' | 'scheduled' | 'running' | 'lingering' = 'resting';
  #current: readonly Pace[] = [];
  #next: Pace[] | undefined;
  #awaitedCount = 0;
  #startMs = 0;
  #timer: Timer | undefined;

  #isBusy = false;
  /** The start of the current period, and its batches with the sum of their clients. */
  readonly #period: { sinceMs: number; busyBeforeMs: number; batches: number; clients: number };

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#period = {
      sinceMs: clock.monotonicMs(),
      busyBeforeMs: clock.busyMs(),
      batches: 0,
      clients: 0,
    };
  }

  /** Schedules a batch of a leader that is ready. The leader asks again after each commit. */
  request(pace: Pace): void {
    const { joinsWaves, leader, state } = pace;
    if (state === 'scheduled') return;
    const { uncommittedCount } = leader;
    if (uncommittedCount >= (joinsWaves ? 1 : UNCOMMITTED_MAX)) {
      if (uncommittedCount >= FAR_UNCOMMITTED_MAX || !leader.commitsAcrossLink) return;
    }
    this.finish(pace);
    pace.state = 'scheduled';
    if (!joinsWaves) {
      this.#clock.atTickEnd(pace.beginAlone);
      return;
    }
    if (this.#next === undefined) this.#next = [pace];
    else this.#next.push(pace);
    this.#scheduleWave();
  }

  /** Records that the leader's batch is committed or has failed. It may have had none. */
  finish(pace: Pace): void {
    const { startMs, state } = pace;
    if (state !== 'awaited' && state !== 'late') return;
    const tookMs = this.#clock.monotonicMs() - startMs;
    pace.state = 'resting';
    pace.isSlow = tookMs >= WAVE_MS_MAX;
    if (state === 'awaited') this.#awaitedCount -= 1;
    if (this.#awaitedCount > 0 || this.#state !== 'running') return;
    if (this.#linger.isWorthwhile) this.#beginLingering(tookMs);
    else this.#endWave();
  }

  /** Records that a leader has queued a command of the client. */
  noteCommand({ joinsWaves }: Pace, client: object): void {
    if (!joinsWaves) return;
    this.#linger.noteCommand(client);
    if (this.#state === 'lingering' && this.#linger.isComplete) this.#endWave();
  }

  /** Lets the next wave begin without lingering. */
  hurry(): void {
    this.#linger.noteUrgentWork();
    if (this.#state === 'lingering') this.#endWave();
  }

  /** Overlapping batches hide round trips, which matters more if they are large or go far. */
  noteRun(pace: Pace, { clientCount, isFull, runMs }: EndedRun): void {
    this.#measureLoad(clientCount);
    const isLarge = isFull || runMs >= LARGE_BATCH_MS;
    pace.joinsWaves = this.#isBusy && !isLarge && pace.leader.hasMajorityNearby;
  }

  /** Begins a wave of the batches that this node coordinates across groups. */
  beginCoordinatedWave(options: WaveOptions): Wave {
    this.#measureLoad(options.clientCount);
    return new Wave(this.#clock, options, this.#isBusy);
  }

  #measureLoad(clientCount: number): void {
    const period = this.#period;
    period.batches += 1;
    period.clients += clientCount;
    const passedMs = this.#clock.monotonicMs() - period.sinceMs;
    if (passedMs < PERIOD_MS) return;
    const busyMs = this.#clock.busyMs() - period.busyBeforeMs;
    const hasManyClients = period.clients >= MANY_CLIENTS * period.batches;
    this.#isBusy =
      busyMs >= (hasManyClients ? BUSY_SHARE_WITH_MANY_CLIENTS : BUSY_SHARE) * passedMs;
    period.sinceMs += passedMs;
    period.busyBeforeMs += busyMs;
    period.batches = 0;
    period.clients = 0;
  }

  #scheduleWave(): void {
    if (this.#next === undefined || this.#state === 'scheduled' || this.#state === 'lingering')
      return;
    if (this.#awaitedCount === 0) {
      this.#state = 'scheduled';
      this.#clock.atTickEnd(this.#beginWave);
    } else {
      const leftMs = this.#startMs + WAVE_MS_MAX - this.#clock.monotonicMs();
      this.#timer ??= this.#clock.after(leftMs, this.#endWave);
    }
  }

  readonly #beginWave = (): void => {
    const paces = this.#next as Pace[];
    this.#state = 'running';
    this.#current = paces;
    this.#next = undefined;
    this.#startMs = this.#clock.monotonicMs();
    this.#linger.noteWaveStart();
    for (const pace of paces) {
      pace.state = pace.isSlow ? 'late' : 'awaited';
      pace.startMs = this.#startMs;
      if (!pace.isSlow) this.#awaitedCount += 1;
    }
    for (const { leader } of paces) leader.beginBatch();
  };

  #beginLingering(waveMs: number): void {
    this.#state = 'lingering';
    this.#linger.begin();
    this.#timer?.cancel();
    this.#timer = this.#clock.after(Math.min(waveMs, LINGER_MS_MAX), this.#endWave);
  }

  readonly #endWave = (): void => {
    if (this.#state === 'lingering') this.#linger.end();
    for (const pace of this.#current) if (pace.state === 'awaited') pace.state = 'late';
    this.#state = 'resting';
    this.#awaitedCount = 0;
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#scheduleWave();
  };
}
