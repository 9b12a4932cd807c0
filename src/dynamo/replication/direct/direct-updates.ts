// Updates a key of an active-active keyspace on one of its primaries, without the log. Only the
// client's data center is waited for:
//
//   confirm or read the copy ──► change it under its lock ──► store it on W replicas
//   R local replicas             direct-copy.ts               the other data centers follow
//
// The read lets a client see its own writes, whichever primary has coordinated them. Correctness
// does not depend on which primary runs an update, because concurrent updates merge.

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { transferMs } from '../../admission/admission.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import { DISK_FULL } from '../../protocol/full-disks.ts';
import {
  type Clause,
  countAlive,
  countsTowardClause,
  intersects,
  type QuorumRequirement,
} from '../../protocol/quorum-requirement.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { DirectOutcome, DirectUpdate } from '../coordinator/leader-path.ts';
import { availableFor, type LocatedKey, lacksRoom, listAttainable } from '../quorum/located-key.ts';
import { ReplicatedWrite } from '../quorum/replicated-write.ts';
import { RequestPlacement } from '../quorum/request-placement.ts';
import { sendAcrossDataCenters } from '../quorum/sloppy-quorum-write.ts';
import { StoreBatches } from '../quorum/store-batches.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { DirectCopy } from '../replica/direct-copy.ts';
import type { LocallyAppliedWrite } from '../replica/write-builder.ts';
import { CopyChecks } from './copy-checks.ts';

const REFUSED: DirectOutcome = { kind: 'refused' };
const LATE: DirectOutcome = { kind: 'late' };
const UNCHANGED: DirectOutcome = { kind: 'unchanged' };

export class DirectUpdates {
  /** Unlike the batches of other writes, these also go to other data centers. */
  readonly stores: StoreBatches;
  readonly #context: ReplicationContext;
  readonly #coordinator: Coordinator;
  readonly #placement: RequestPlacement;
  readonly #checks: CopyChecks;

  constructor(context: ReplicationContext, coordinator: Coordinator) {
    this.#context = context;
    this.#coordinator = coordinator;
    this.#placement = new RequestPlacement(context);
    this.#checks = new CopyChecks(context, coordinator.reader.hedger);
    this.stores = new StoreBatches(context, {
      crossesLinks: true,
      sendRequest: (members, call) => sendAcrossDataCenters(context, members, call),
    });
  }

  /** Implements UpdateDirectly. */
  async run(update: DirectUpdate): Promise<DirectOutcome> {
    const { primarySwitch, view } = this.#context;
    const { at } = update;
    // An update that waits for the switch is not registered, because the switch would wait for it.
    const switching = primarySwitch.whenCompleted(at);
    if (switching !== undefined) await switching;
    const located = this.#placement.locatedAt(view.keyspace(at.keyspace, at.slot), at);
    const outcome = this.#run(update, located);
    if (located.replicas !== located.primaries) primarySwitch.addWrite(outcome);
    return await outcome;
  }

  async #run(update: DirectUpdate, located: LocatedKey): Promise<DirectOutcome> {
    const { replica, stalls, view } = this.#context;
    const placement = this.#placement;
    const need = placement.needOfWrite(update, located);
    if (!placement.isPrimary(located) || this.#awaitsFirstContact(located, need)) return REFUSED;
    const attainable = listAttainable(view, located, need);
    for (const clause of attainable) {
      if (availableFor(view, located, clause).got < clause.needed) return LATE;
    }
    if (!(await this.#read(update, located))) return LATE;
    const { at, keyspace } = located;
    const change = (copy: DirectCopy) => {
      const before = copy.object;
      update.change(copy);
      const isFull = (clause: Clause) => lacksRoom(view, located, clause);
      if (growsValue(before, copy.object) && attainable.some(isFull)) throw DISK_FULL;
    };
    const write = () => replica.writeDirectly(keyspace, at, change);
    const writing = stalls.run(update.bytes, write);
    const applied = writing instanceof Promise ? await writing : writing;
    if (applied.kind === 'minted') return await this.#replicate(applied, located, need);
    await replica.whenDurable(keyspace, applied);
    return UNCHANGED;
  }

  /** A node that has just started would take live primaries for dead, and trust its stale copy. */
  #awaitsFirstContact({ primaries }: LocatedKey, need: QuorumRequirement): boolean {
    const { view } = this.#context;
    return need.some((clause) => {
      if (countAlive(view, primaries, clause) >= clause.needed) return false;
      return primaries.some(
        (each) => view.isUnknown(each) && countsTowardClause(clause, view, each),
      );
    });
  }

  /** Brings the local copy up to date. Resolves with false if too few replicas respond. */
  #read({ deadlineMs, home }: DirectUpdate, located: LocatedKey): Promise<boolean> {
    const placement = this.#placement;
    const r = placement.needOfRead({ home }, located);
    const w = placement.needOfSide({ home }, located.keyspace);
    const need = placement.limitedToAlive(intersects(r, w, located.keyspace) ? r : w, located);
    const read = async () => {
      // A limited requirement has no substitutes, which a replica that hangs makes necessary.
      const wanted = r[0]?.orMajority !== undefined && need[0]?.needed === r[0].needed ? r : need;
      const result = await this.#coordinator.readIntoCopy(located, { need: wanted, deadlineMs });
      return result.kind === 'read';
    };
    if (need.length > 1) return read();
    return new Promise((resolve) => {
      this.#checks.check(located, need[0] as Clause, (isCurrent) => resolve(isCurrent || read()));
    });
  }

  #replicate(
    applied: LocallyAppliedWrite,
    { at, replicas, keyspace }: LocatedKey,
    need: QuorumRequirement,
  ): MaybePromise<DirectOutcome> {
    const { clock, requestMs, view } = this.#context;
    const { ownDisk } = this.#coordinator;
    const deadlineMs = clock.monotonicMs() + requestMs + transferMs(applied.object.length);
    const quorum = { keyspace, slot: at.slot, replicas, own: view.self, need, ownDisk };
    const options = { at, deadlineMs, batches: this.stores, ...quorum };
    return new ReplicatedWrite(this.#context, applied, options).run().then((outcome) => {
      if (outcome.kind !== 'ok') return { kind: 'indeterminate' };
      return { kind: 'stored', receipt: outcome.receipt };
    });
  }
}

/** Full disks still accept deletes and removals, by which clients make room. */
function growsValue(before: StoredObject, after: StoredObject): boolean {
  return (after.siblings[0]?.value.length ?? 0) > (before.siblings[0]?.value.length ?? 0);
}
