// Decides when this node begins its coordinated batches (coordinated-batch.ts). Windows collect in
// a queue while a wave runs. The batches of the next wave (batch-plan.ts) then begin together, so
// they share frames and syncs. Each keyspace has two such queues:
//
// 1. The batches of the first queue never wait for a lock, and leave out the commands that would.
// 2. A window whose first command was left out joins the second queue, and so do later windows with
//    the same key. These batches wait briefly. On a busy node with many clients, the window first
//    tries once more in the first queue.
//
// If the key stays locked, the window gets a batch for which no wave waits. So does a transaction
// that waits for other requests while it runs, such as MOVE.
//
// A leader does not wait for all coordinators, although their steps would then share more batches.
// Where round trips limit the rate, that wait costs more than it saves.

import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { SlotKey } from '../../../dynamo/protocol/addressing.ts';
import { RUNNING_MAX } from '../execution/large-transactions.ts';
import { MANY_CLIENTS, type Wave } from '../pacing/coordinated-wave.ts';
import { Linger } from '../pacing/linger.ts';
import type { Proposal } from '../proposals/proposal.ts';
import { nameOfSlotKey } from '../write-set/batch-record.ts';
import { describeWindow, mergeByGroups, splitByKeys, type Window } from './batch-plan.ts';
import {
  CoordinatedBatch,
  type CoordinatedOptions,
  type CoordinationDependencies,
} from './coordinated-batch.ts';

/** A wave takes no further window once it has this many proposals. */
const WAVE_PROPOSALS = 2_048;
/** A window with more keys waits for its locks, because each attempt would lock many in vain. */
const NON_WAITING_KEYS_MAX = 32;
/** With more contended keys for each of its windows, a wave frees its locks without lingering. */
const CONTENDED_SHARE = 0.2;

interface WaveQueue {
  readonly lockWait: 'never' | 'briefly';
  readonly windows: Window[];
  /** Only the first queue lingers, because other transactions wait for the keys of the second. */
  readonly linger?: Linger;
  latestWave?: Wave;
  isRunning: boolean;
}

interface KeyspaceQueues {
  readonly nonWaiting: WaveQueue;
  readonly waiting: WaveQueue;
  /** By the name of a locked key, the last window that is in `waiting` or runs because of it. */
  readonly contended: Map<string, Window>;
}

/** Why an earlier attempt has left a proposal out. Without a key, it has used a further group. */
interface Setback {
  readonly key?: SlotKey;
  readonly hasWaited: boolean;
}

export class Coordination {
  readonly #dependencies: CoordinationDependencies;
  readonly #idPrefix: string;
  readonly #queues: KeyspaceQueues[] = [];
  readonly #setbacks = new WeakMap<Proposal, Setback>();
  /** The proposals that have met a lock, and have nevertheless stayed in the first queue. */
  readonly #retriedWithoutWaiting = new WeakSet<Proposal>();
  /** The large proposals that wait for their turn, because each may take much memory. */
  readonly #waitingLarge: Proposal[] = [];
  #runningLargeCount = 0;
  #batchCount = 0;

  /** `idPrefix` must differ for each node and each of its starts. */
  constructor(dependencies: CoordinationDependencies, idPrefix: string) {
    this.#dependencies = dependencies;
    this.#idPrefix = idPrefix;
  }

  /** Takes over proposals of one client queue and one keyspace. */
  add(proposals: readonly Proposal[]): void {
    const first = proposals[0] as Proposal;
    if (first.request.needsCoordination) {
      void this.#execute([{ proposals }], { lockWait: 'until-free' });
      return;
    }
    if (first.isLarge) {
      this.#waitingLarge.push(first);
      if (this.#runningLargeCount < RUNNING_MAX) void this.#serveLarge();
      return;
    }
    const window = describeWindow(proposals, this.#dependencies.groups);
    const { contended, nonWaiting, waiting } = this.#queuesOf(first.keyspace);
    const { names } = window;
    const key = this.#setbacks.get(first)?.key;
    const name = key ? nameOfSlotKey(key) : names.find((each) => contended.has(each));
    if (name !== undefined) {
      names.push(name);
      contended.set(name, window);
    }
    const queue = name !== undefined || this.#mustWait(window) ? waiting : nonWaiting;
    queue.windows.push(window);
    queue.linger?.noteCommand(first.queue);
    queue.latestWave?.noteArrival();
    if (!queue.isRunning) void this.#serve(queue, contended);
  }

  /** Records that a window within one group has followed a coordinated window of its client. */
  noteDeparture(keyspace: KeyspaceNumber): void {
    this.#queues[keyspace]?.nonWaiting.latestWave?.noteDeparture();
  }

  #queuesOf(keyspace: KeyspaceNumber): KeyspaceQueues {
    return (this.#queues[keyspace] ??= {
      nonWaiting: {
        lockWait: 'never',
        windows: [],
        linger: new Linger(MANY_CLIENTS),
        isRunning: false,
      },
      waiting: { lockWait: 'briefly', windows: [], isRunning: false },
      contended: new Map(),
    });
  }

  #mustWait({ names, proposals }: Window): boolean {
    const first = proposals[0] as Proposal;
    if (this.#setbacks.has(first) || first.request.otherSlots === 'refused') return true;
    return names.length > NON_WAITING_KEYS_MAX;
  }

  async #serve(queue: WaveQueue, contended: KeyspaceQueues['contended']): Promise<void> {
    const { clock } = this.#dependencies.context;
    queue.isRunning = true;
    while (queue.windows.length > 0) {
      await new Promise<void>((resolve) => clock.atTickEnd(resolve));
      const windows = takeWave(queue.windows);
      const isContended = contended.size > CONTENDED_SHARE * windows.length;
      queue.linger?.noteWaveStart();
      await this.#runWave(queue, windows, isContended ? undefined : queue.linger);
      for (const window of windows) {
        const name = window.names.at(-1) ?? '';
        if (contended.get(name) === window) contended.delete(name);
      }
    }
    queue.isRunning = false;
  }

  /** Resolves when the next wave may begin. */
  #runWave(
    queue: WaveQueue,
    windows: readonly Window[],
    linger: Linger | undefined,
  ): Promise<void> {
    const { lockWait } = queue;
    const byAwaitedKey = Map.groupBy(windows, (window) => {
      const awaitedKey = this.#awaitedKeyOf(window);
      return awaitedKey && nameOfSlotKey(awaitedKey);
    });
    for (const [name, stuck] of byAwaitedKey) {
      if (name === undefined) continue;
      const awaitedKey = this.#awaitedKeyOf(stuck[0] as Window);
      void this.#execute(stuck, { lockWait: 'until-free', awaitedKey });
    }
    const related = splitByKeys(byAwaitedKey.get(undefined) ?? []);
    const plans = lockWait === 'never' ? mergeByGroups(related) : related;
    const wave = this.#dependencies.pacer.beginCoordinatedWave({
      batchCount: plans.length,
      clientCount: windows.length,
      commandCount: windows.reduce((sum, { proposals }) => sum + proposals.length, 0),
      waitsForLocks: lockWait !== 'never',
      linger,
    });
    queue.latestWave = wave;
    const executions = plans.map(async (plan) => {
      const allowedGroups = plan.isMerged ? plan.groups : undefined;
      const batch = await this.#execute(plan.windows, { lockWait, allowedGroups, wave });
      // Meanwhile the next commands of its clients join the queue. Otherwise two halves of the
      // clients would take turns, at twice the number of waves.
      if (queue.windows.length + windows.length > 1) await batch.whenResolved();
    });
    void Promise.all(executions).then(() => wave.noteFinished());
    return wave.ended;
  }

  #awaitedKeyOf({ proposals }: Window): SlotKey | undefined {
    const setback = this.#setbacks.get(proposals[0] as Proposal);
    return setback?.hasWaited ? setback.key : undefined;
  }

  async #serveLarge(): Promise<void> {
    const { clock } = this.#dependencies.context;
    this.#runningLargeCount += 1;
    while (this.#waitingLarge.length > 0) {
      const proposal = this.#waitingLarge.shift() as Proposal;
      if (proposal.deadlineMs <= clock.monotonicMs()) proposal.finish({ kind: 'late' });
      else await this.#execute([{ proposals: [proposal] }], { lockWait: 'until-free' });
    }
    this.#runningLargeCount -= 1;
  }

  async #execute(
    windows: readonly Pick<Window, 'proposals'>[],
    options: Pick<CoordinatedOptions, 'allowedGroups' | 'awaitedKey' | 'lockWait' | 'wave'>,
  ): Promise<CoordinatedBatch> {
    const hasWaited = options.lockWait !== 'never';
    const proposals = windows.flatMap((window) => window.proposals);
    const firsts = new Set(windows.map((window) => window.proposals[0]));
    this.#batchCount += 1;
    const batch = new CoordinatedBatch(this.#dependencies, proposals, {
      ...options,
      id: `${this.#idPrefix}-${this.#batchCount}`,
      onLocked: (proposal, key) => {
        // A window that has made progress tries again without waiting.
        if (!hasWaited && !firsts.has(proposal)) return;
        const mayRetry = !hasWaited && !this.#retriedWithoutWaiting.has(proposal);
        if (mayRetry && options.wave?.isBusyWithManyClients)
          this.#retriedWithoutWaiting.add(proposal);
        else this.#setbacks.set(proposal, { key, hasWaited });
      },
      onOtherGroup: (proposal) => this.#setbacks.set(proposal, { hasWaited }),
    });
    await batch.execute();
    return batch;
  }
}

function takeWave(windows: Window[]): Window[] {
  let count = 0;
  for (let proposalCount = 0; count < windows.length && proposalCount < WAVE_PROPOSALS; count++) {
    proposalCount += windows[count]!.proposals.length;
  }
  return windows.splice(0, count);
}
