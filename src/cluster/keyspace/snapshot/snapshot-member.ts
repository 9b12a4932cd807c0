// A member's part in the snapshots of the cluster (take-snapshot.ts): it pauses its writes, and
// holds its local snapshots. Neither depends on the survival of another process, because a pause
// has a time limit, and a local snapshot has a lease.

import { KvorumError } from '../../../base/errors.ts';
import { sleep, type Timer } from '../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { Reply } from '../../../dynamo/protocol/messages/messages.ts';
import type {
  ChangesRequest,
  LeaseRequest,
  PauseRequest,
  SnapshotId,
  SnapshotRequest,
  TakeRequest,
} from '../../../dynamo/protocol/messages/snapshot-messages.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { ReplicatedLog } from '../../../log/leader/replicated-log.ts';
import type { FlushMember } from '../flush/flush-keyspace.ts';
import type { Placement } from '../slot-reads/slot-survey.ts';
import { LocalSnapshot, lostSnapshotError } from './local-snapshot.ts';

/** A local snapshot is released when it has been neither read nor renewed for this long. */
export const SNAPSHOT_LEASE_MS = 60_000;
/** The interval at which a reader must renew the lease. */
export const SNAPSHOT_RENEWAL_MS = 5_000;
/** Each local snapshot pins memtables, so their number is limited. */
const SNAPSHOTS_MAX = 4;
/** At that limit, a snapshot that has missed three renewals makes room for a new snapshot. */
const ABANDONED_MS = 3 * SNAPSHOT_RENEWAL_MS;
const REVIEW_INTERVAL_MS = 1_000;
/** The shares of its time limit after which a pause stops waiting for clients, and for logs. */
const WAIT_SHARES = { clients: 0.3, logs: 0.7 };
const IDLE_POLL_MS = 1;

const CONFIRMED = { kind: 'snapshot-confirmed' } as const;

/** The commands of this node's clients. */
export interface ClientCommands {
  /** Whether any write has yet to finish, apart from the writes of blocked clients. */
  hasUnfinishedWrites(): boolean;
  /** Returns the name of a running command that consists of several writes, if there is any. */
  findCompoundWrite(): string | undefined;
}

export interface MemberDependencies {
  readonly servers: { readonly databaseUsers: ClientCommands | undefined };
  readonly replicatedLog: Pick<
    ReplicatedLog,
    'isQuiescent' | 'reportLogs' | 'pauseLeaders' | 'resumeLeaders'
  >;
  readonly flushes: Pick<FlushMember, 'wasActiveSince'>;
  /** Returns the current placement, which never changes afterwards. */
  readonly getPlacement: () => Placement;
  /** Whether the number stood for another keyspace in that epoch. */
  readonly isOtherKeyspace: (keyspace: KeyspaceNumber, epoch: number) => boolean;
  /** Returns the sequence after which the engine retains removals, if it retains any. */
  readonly retainedSince: (keyspace: KeyspaceNumber) => number | undefined;
}

interface Pause extends PauseRequest {
  readonly sinceMs: number;
  readonly timer: Timer;
}

interface Lease {
  readonly snapshot: LocalSnapshot;
  /** Whether the disk was full already, so that the snapshot is not the cause. */
  readonly wasDiskFull: boolean;
  renewedMs: number;
}

export class SnapshotMember {
  readonly #context: ReplicationContext;
  readonly #dependencies: MemberDependencies;
  readonly #leases = new Map<SnapshotId, Lease>();
  #pause: Pause | undefined;
  /** The id of the latest pause. A duplicate of its request must not begin it again. */
  #lastPauseId: SnapshotId | undefined;
  #reviewTimer: Timer | undefined;

  constructor(context: ReplicationContext, dependencies: MemberDependencies) {
    this.#context = context;
    this.#dependencies = dependencies;
  }

  /** The number of local snapshots. */
  get count(): number {
    return this.#leases.size;
  }

  /** Throws or rejects with a KvorumError. */
  respond(request: SnapshotRequest): MaybePromise<Reply> {
    const { admission } = this.#context;
    switch (request.kind) {
      case 'snapshot-pause':
        return this.#pauseWrites(request);
      case 'snapshot-settle':
        return this.#settleLogs(request.id);
      case 'snapshot-take':
        return this.#take(request);
      case 'snapshot-resume':
        return this.#resumeWrites(request.id);
      case 'snapshot-lease':
        return this.#changeLease(request);
      case 'snapshot-survey':
        return this.use(request.id).survey(request.keyspace);
      case 'snapshot-scan':
        return admission.run('comparison', 0, () => this.use(request.id).scan(request));
      case 'snapshot-changes':
        return admission.run('comparison', 0, () => this.#listChanges(request));
      case 'snapshot-read':
        return this.use(request.id).read(request);
    }
  }

  /** Returns a local snapshot, and renews its lease. Throws SNAPSHOT_LOST. */
  use(id: SnapshotId): LocalSnapshot {
    const lease = this.#leases.get(id);
    if (lease === undefined) throw lostSnapshotError();
    lease.renewedMs = this.#context.clock.monotonicMs();
    return lease.snapshot;
  }

  close(): void {
    if (this.#pause !== undefined) this.#endPause(this.#pause.id);
    for (const id of this.#leases.keys()) this.#release(id);
    this.#reviewTimer?.cancel();
  }

  async #listChanges(request: ChangesRequest): Promise<Reply> {
    const { id, keyspace, since } = request;
    const { isOtherKeyspace, retainedSince } = this.#dependencies;
    const hasRemovals = (retainedSince(keyspace) ?? Number.POSITIVE_INFINITY) <= since.sequence;
    const hasHistory = hasRemovals && !isOtherKeyspace(keyspace, since.epoch);
    const changes = hasHistory ? await this.use(id).listChanges(request) : undefined;
    return changes ?? { kind: 'snapshot-position-invalid' };
  }

  async #pauseWrites(request: PauseRequest): Promise<Reply> {
    const clients = this.#dependencies.servers.databaseUsers;
    if (request.id !== this.#lastPauseId) this.#beginPause(request);
    await this.#waitUntil(request.id, WAIT_SHARES.clients, () => !clients?.hasUnfinishedWrites());
    this.#refuseCompoundWrite();
    return CONFIRMED;
  }

  async #settleLogs(id: SnapshotId): Promise<Reply> {
    const { replicatedLog } = this.#dependencies;
    const { keyspaces } = this.#requireUndisturbed(id);
    replicatedLog.pauseLeaders();
    await this.#waitUntil(id, WAIT_SHARES.logs, () => replicatedLog.isQuiescent(keyspaces));
    return { kind: 'snapshot-logs', ...replicatedLog.reportLogs() };
  }

  /** Resolves when `isIdle` holds, or when the pause has used this share of its time limit. */
  async #waitUntil(id: SnapshotId, share: number, isIdle: () => boolean): Promise<void> {
    const { clock } = this.#context;
    for (;;) {
      const { limitMs, sinceMs } = this.#requireUndisturbed(id);
      if (isIdle() || clock.monotonicMs() - sinceMs >= share * limitMs) return;
      await sleep(clock, IDLE_POLL_MS);
    }
  }

  /** Such a command ends with a logged delete, so it cannot end while the leaders pause. */
  #refuseCompoundWrite(): void {
    const name = this.#dependencies.servers.databaseUsers?.findCompoundWrite();
    if (name !== undefined) throw disturbedError(`a ${name.toUpperCase()} was running`);
  }

  #beginPause(request: PauseRequest): void {
    const { admission, clock } = this.#context;
    if (this.#pause !== undefined) throw disturbedError('another snapshot was being taken');
    if (this.#leases.size >= SNAPSHOTS_MAX) this.#releaseUnused(ABANDONED_MS);
    if (this.#leases.size >= SNAPSHOTS_MAX) {
      const why = `${SNAPSHOTS_MAX} snapshots are being read, which is the limit`;
      throw new KvorumError('OVERLOADED', why, 'Wait until another backup or export has ended.');
    }
    const timer = clock.after(request.limitMs, () => this.#endPause(request.id));
    this.#pause = { ...request, sinceMs: clock.monotonicMs(), timer };
    this.#lastPauseId = request.id;
    admission.pauseWrites();
  }

  #endPause(id: SnapshotId): void {
    if (this.#pause?.id !== id) return;
    this.#pause.timer.cancel();
    this.#pause = undefined;
    this.#context.admission.resumeWrites();
    this.#dependencies.replicatedLog.resumeLeaders();
  }

  /** Returns the pause. Throws if it has ended, or if keys may have moved or been flushed. */
  #requireUndisturbed(id: SnapshotId): Pause {
    const { view } = this.#context;
    const { flushes } = this.#dependencies;
    const pause = this.#pause;
    if (pause?.id !== id) throw disturbedError('a node responded too slowly');
    if (view.epoch !== pause.epoch || view.isBehind) {
      throw disturbedError('the topology was changing');
    }
    if (pause.keyspaces.some((keyspace) => flushes.wasActiveSince(keyspace, pause.sinceMs))) {
      throw disturbedError('a keyspace was being flushed');
    }
    return pause;
  }

  #take({ id, members, wallMs }: TakeRequest): Reply {
    const { keyspaces } = this.#requireUndisturbed(id);
    if (this.#leases.has(id)) return CONFIRMED;
    const placement = this.#dependencies.getPlacement();
    this.#leases.set(id, {
      snapshot: new LocalSnapshot(this.#context, { id, members, wallMs, keyspaces, placement }),
      wasDiskFull: this.#isDiskFull,
      renewedMs: this.#context.clock.monotonicMs(),
    });
    this.#scheduleReview();
    return CONFIRMED;
  }

  #resumeWrites(id: SnapshotId): Reply {
    try {
      this.#requireUndisturbed(id);
      this.#refuseCompoundWrite();
      return { kind: 'snapshot-logs', ...this.#dependencies.replicatedLog.reportLogs() };
    } finally {
      this.#endPause(id);
    }
  }

  #changeLease({ id, action }: LeaseRequest): Reply {
    if (action === 'renew') this.use(id);
    else {
      this.#endPause(id);
      this.#release(id);
    }
    return CONFIRMED;
  }

  get #isDiskFull(): boolean {
    return this.#context.engine.condition().state === 'disk-full';
  }

  #scheduleReview(): void {
    if (this.#leases.size === 0) return;
    this.#reviewTimer ??= this.#context.clock.after(REVIEW_INTERVAL_MS, () => {
      this.#reviewTimer = undefined;
      this.#releaseUnused(SNAPSHOT_LEASE_MS);
      // A snapshot keeps the files that compactions have replaced, and clients have priority.
      for (const [id, { wasDiskFull }] of this.#leases) {
        if (this.#isDiskFull && !wasDiskFull) this.#abandon(id, 'the disk is full');
      }
      this.#scheduleReview();
    });
  }

  #releaseUnused(unusedMs: number): void {
    const limitMs = this.#context.clock.monotonicMs() - unusedMs;
    for (const [id, { renewedMs }] of this.#leases) {
      if (renewedMs <= limitMs) this.#abandon(id, 'its lease was not renewed');
    }
  }

  #abandon(id: SnapshotId, why: string): void {
    this.#context.log.warn('snapshot released', { id, why });
    this.#release(id);
  }

  #release(id: SnapshotId): void {
    this.#leases.get(id)?.snapshot.release();
    this.#leases.delete(id);
  }
}

/** Returns the error of an attempt that may succeed when it is repeated. */
export function disturbedError(why: string): KvorumError {
  const fix =
    'Try again; "kvorum status" shows which nodes are down or slow. ' +
    '--no-snapshot makes a copy that may have parts of transactions.';
  return new KvorumError('NO_ANSWER', `no snapshot was taken, because ${why}`, fix);
}
