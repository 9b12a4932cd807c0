// One synchronization with the source: a snapshot of each shard, and the streams after them.
//
//   receiving ──► loading ──► following ◄──► cutover ──► done
//                              ▲     ▼
//                            reconnecting
//
// It ends with a cutover, or rejects. After SnapshotNeeded the importer starts the next one.

import { setMaxListeners } from 'node:events';
import { setImmediate as nextTick, setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { sumOf } from '../../../../base/lists/sums.ts';
import { SourceContent } from '../../entries/source-content.ts';
import { UNREAD_INDEXES_NOTE } from '../../indexes/index-notes.ts';
import { BatchWriter } from './batch-writer.ts';
import { type Copy, copyIndexes } from './copy.ts';
import { answerCommands, DONE, findRequest } from './cutover-request.ts';
import { isTransient, reshardingError, SnapshotNeeded } from './interruptions.ts';
import { HEARTBEAT_MS, hasKeys } from './keyspace-claims.ts';
import { loadSnapshot, type SnapshotProgress, stageSnapshot } from './load-snapshot.ts';
import { ReplicaLink } from './replica-link.ts';
import type { LiveSource, Primary, SourcePrimaries } from './source-primaries.ts';
import { StreamApplier } from './stream-applier.ts';

/** The pause when the streams are applied. Meanwhile the next batch gathers. */
const IDLE_MS = 10;
const REQUEST_POLL_MS = 100;
const FAILOVER_POLL_MS = 1_000;
/** The writers count as stopped when the source has had no write for this long. */
const QUIET_MS = 500;
const STILL_WRITTEN = 'clients are still writing to the source';
const NOT_CONNECTED = 'a primary of the source cannot be reached, and may have further writes';

export interface FollowStatus extends SnapshotProgress {
  readonly phase: 'receiving' | 'loading' | 'following' | 'reconnecting' | 'cutover' | 'done';
  /** The commands since the snapshot. */
  readonly commands: number;
  /** The size of the received commands that are not applied yet, and the age of the oldest. */
  readonly lagBytes: number;
  readonly lagMs: number;
}

export interface SynchronizationOptions
  extends Pick<Copy, 'target' | 'claims' | 'schedule' | 'loads'> {
  readonly source: LiveSource;
  readonly primaries: SourcePrimaries;
  readonly home: string;
  readonly signal: AbortSignal;
  onNote(text: string): void;
  onStatus(status: FollowStatus): void;
}

export class Synchronization {
  readonly #options: SynchronizationOptions;
  /** Stops the background tasks, and passes their failure to the main task. */
  readonly #ending = new AbortController();
  readonly #signal: AbortSignal;
  readonly #copy: Copy;
  #appliers: readonly StreamApplier[] = [];
  #phase: FollowStatus['phase'] = 'receiving';
  #progress: SnapshotProgress = { keys: 0, loadedKeys: 0, bytes: 0, loadedBytes: 0 };

  constructor(options: SynchronizationOptions) {
    const { target, claims, schedule, loads, onNote } = options;
    this.#options = options;
    this.#signal = AbortSignal.any([options.signal, this.#ending.signal]);
    setMaxListeners(0, this.#signal);
    const writer = new BatchWriter({ target, schedule, onNote, signal: this.#signal });
    const content = new SourceContent(({ keys }) => {
      this.#progress = { keys, loadedKeys: 0, bytes: 0, loadedBytes: 0 };
    });
    content.database = options.source.url.database;
    this.#copy = { target, claims, schedule, loads, writer, content };
  }

  /** Begins after a pause, and resolves after the cutover. */
  async run(pauseMs: number): Promise<void> {
    const { target, home } = this.#options;
    const heartbeat = this.#repeat(HEARTBEAT_MS, async () => {
      for (const keyspace of target.keyspaces) await target.commit(keyspace, []);
    });
    void this.#repeat(HEARTBEAT_MS, async () => this.#report(this.#phase));
    let request: string;
    try {
      await this.#load(pauseMs).finally(() => this.#copy.content.keys.close());
      request = await this.#followUntilCutover();
    } finally {
      this.#ending.abort();
      await heartbeat;
      for (const { shard } of this.#appliers) {
        shard.link.snapshot.close();
        shard.link.stream.close();
      }
    }
    for (const keyspace of target.keyspaces) {
      if (keyspace !== home) await target.release(keyspace, []);
    }
    await target.release(home, answerCommands(request, DONE));
    this.#report('done');
  }

  /** Restores the expiries and frees the empty keyspaces, after run() has rejected. */
  async abandon(): Promise<void> {
    const { claims, target, writer } = this.#copy;
    await writer.restoreExpiries();
    for (const keyspace of claims.libraries.size === 0 ? target.keyspaces : []) {
      if (!(await hasKeys(target, keyspace))) await target.release(keyspace, []);
    }
  }

  async #load(pauseMs: number): Promise<void> {
    const { source, schedule, target, home, onNote } = this.#options;
    const signal = this.#signal;
    schedule.clearDeadlines();
    await sleep(pauseMs, undefined, { signal }).catch(() => signal.throwIfAborted());
    let primaries = await this.#findPrimaries();
    while (primaries === undefined) {
      this.#report('reconnecting');
      const request = await findRequest(target, home);
      if (request !== undefined) await target.commit(home, answerCommands(request, NOT_CONNECTED));
      await sleep(FAILOVER_POLL_MS);
      signal.throwIfAborted();
      primaries = await this.#findPrimaries();
    }
    this.#appliers = primaries.map(({ address, slots, redisVersion }) => {
      const link = new ReplicaLink(address, { ...source, signal, onNote });
      link.run().catch((error: unknown) => this.#ending.abort(error));
      return new StreamApplier({ link, slots, redisVersion }, this.#copy, onNote);
    });
    void this.#repeat(FAILOVER_POLL_MS, () => this.#findPrimaries());
    this.#report('receiving');
    for (const { shard } of this.#appliers) {
      await stageSnapshot(shard.link, this.#copy.content, signal);
    }
    if (this.#copy.content.notes.has(UNREAD_INDEXES_NOTE)) onNote(UNREAD_INDEXES_NOTE);
    await loadSnapshot(this.#copy, (progress) => {
      this.#progress = progress;
      if (progress.loadedKeys === 0) this.#report('loading');
    });
    await copyIndexes(this.#copy, { before: [], onNote });
  }

  /** Returns the id of the request whose cutover has succeeded. */
  async #followUntilCutover(): Promise<string> {
    const { target, home } = this.#options;
    const { writer } = this.#copy;
    while (true) {
      this.#report('following');
      await this.#applyFor(REQUEST_POLL_MS);
      await writer.pruneSchedule();
      const request = await findRequest(target, home);
      if (request === undefined) continue;
      this.#report('cutover');
      const refusal = await this.#confirmQuiet();
      if (refusal !== undefined) await target.commit(home, answerCommands(request, refusal));
      // The user may have cancelled the request while the import was catching up.
      else if ((await findRequest(target, home)) === request) return await this.#finish(request);
    }
  }

  /** Applies all writes of the source. Returns the reason if further writes may follow. */
  async #confirmQuiet(): Promise<string | undefined> {
    if (!(await this.#catchUp())) return NOT_CONNECTED;
    const writes = this.#countClientWrites();
    await this.#applyFor(QUIET_MS);
    if (!(await this.#catchUp())) return NOT_CONNECTED;
    return this.#countClientWrites() === writes ? undefined : STILL_WRITTEN;
  }

  /** Restoring the expiries takes a while, so the streams are examined once more afterwards. */
  async #finish(request: string): Promise<string> {
    const { target, home } = this.#options;
    await this.#copy.writer.restoreExpiries();
    if (this.#appliers.every((applier) => applier.applyOnlyDeletions())) {
      await this.#copy.writer.commitQueued();
      return request;
    }
    await target.commit(home, answerCommands(request, STILL_WRITTEN));
    throw new SnapshotNeeded('a client has written to the source during the cutover');
  }

  /** Applies everything that the primaries have now. Returns false if they cannot be reached. */
  async #catchUp(): Promise<boolean> {
    const endMs = performance.now() + this.#options.source.timeoutMs;
    do {
      const primaries = await this.#findPrimaries();
      if (primaries !== undefined && (await this.#applyUpTo(primaries))) return true;
      await this.#applyFor(REQUEST_POLL_MS);
    } while (performance.now() < endMs);
    return false;
  }

  async #applyUpTo(primaries: readonly Primary[]): Promise<boolean> {
    for (const [index, { offset, replicationId }] of primaries.entries()) {
      const applier = this.#appliers[index] as StreamApplier;
      const { link } = applier.shard;
      // Offsets can be compared only within one replication history.
      const isLinked = () => link.isConnected && link.replicationId === replicationId;
      while (isLinked() && applier.appliedOffset < offset) await this.#applyFor(0);
      if (!isLinked()) return false;
    }
    return true;
  }

  /** Gives each shard at least one turn. */
  async #applyFor(durationMs: number): Promise<void> {
    const endMs = performance.now() + durationMs;
    do {
      let hasMore = false;
      for (const applier of this.#appliers) hasMore = (await applier.applyNext()) || hasMore;
      await (hasMore ? nextTick() : sleep(IDLE_MS));
    } while (performance.now() < endMs);
  }

  #countClientWrites(): number {
    return sumOf(this.#appliers, ({ clientWrites }) => clientWrites);
  }

  /** Also moves the links to new primaries. Returns undefined while the source is unavailable. */
  async #findPrimaries(): Promise<readonly Primary[] | undefined> {
    const primaries = await this.#options.primaries.find().catch((error: unknown) => {
      if (!isTransient(error)) throw error;
    });
    if (primaries === undefined) return undefined;
    for (const [index, { shard }] of this.#appliers.entries()) {
      const primary = primaries[index];
      if (primary === undefined || !isDeepStrictEqual(primary.slots, shard.slots)) {
        throw reshardingError(`the slots of ${shard.link.address} have changed`);
      }
      shard.link.moveTo(primary.address);
    }
    return primaries;
  }

  /** Runs a background task until the synchronization ends. Never rejects. */
  async #repeat(pauseMs: number, task: () => Promise<unknown>): Promise<void> {
    try {
      while (true) {
        await sleep(pauseMs, undefined, { signal: this.#signal });
        await task();
      }
    } catch (error) {
      this.#ending.abort(error);
    }
  }

  #report(phase: FollowStatus['phase']): void {
    this.#phase = phase;
    const status = { phase, ...this.#progress, commands: 0, lagBytes: 0, lagMs: 0 };
    for (const { shard, commands, appliedOffset } of this.#appliers) {
      status.commands += commands;
      if (phase === 'done') continue;
      status.lagBytes += shard.link.receivedOffset - appliedOffset;
      status.lagMs = Math.max(status.lagMs, Math.round(shard.link.measureLagMs(appliedOffset)));
      if (phase === 'following' && !shard.link.isConnected) status.phase = 'reconnecting';
    }
    this.#options.onStatus(status);
  }
}
