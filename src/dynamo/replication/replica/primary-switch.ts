// Keeps the old and the new primaries of a migrating slot from serving it at the same time. The
// rules of register/ assume one set of primaries: a value that a client has seen is on a majority
// of that set, but may still be on its way to the other set. So a node that finds itself among the
// new primaries first sends the topology to the old primaries, and delays the slot's requests until
// these have finished the writes that they began before:
//
//   n4, new primary ── finish-writes ──► n1, old primary: adopts the topology
//                                            its puts get W copies on both sides
//                   ◄─ topology ────────     its log passes a barrier (leader/log/hand-over.ts)
//
// Reads need not finish. A read whose primaries have changed under it begins again.

import type { Slot } from '../../../base/ids.ts';
import type { MemberIndex, SlotAt } from '../../protocol/addressing.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { BaseContext } from './base-context.ts';

/**
 * The longest wait for the old primaries, as a fraction of the request timeout. It lets requests
 * continue even if an old primary hangs.
 */
const WAIT_TIMEOUTS = 1 / 3;

/** Resolves when the member has finished its earlier writes, or is lost. It never rejects. */
type FinishWrites = (member: MemberIndex) => Promise<unknown>;

export class PrimarySwitch {
  readonly #context: BaseContext;
  /** The pending writes that this node coordinates in migrating slots. */
  readonly #writes = new Set<Promise<unknown>>();
  /** The latest epoch for whose switches this node has finished waiting. */
  #completedEpoch: number;
  #completion: Promise<void> | undefined;

  constructor(context: BaseContext) {
    this.#context = context;
    this.#completedEpoch = context.view.epoch;
  }

  /** Whether this node must not serve the slot yet. */
  isPending({ keyspace, slot }: SlotAt): boolean {
    if (this.#completion === undefined) return false;
    return this.#hasSwitched(this.#context.view.keyspace(keyspace, slot), slot);
  }

  /** Returns undefined if this node may serve the slot. The promise never rejects. */
  whenCompleted(at: SlotAt): Promise<void> | undefined {
    return this.isPending(at) ? this.#completion : undefined;
  }

  /** Call this in the step that adopts a topology. */
  follow(finishWrites: FinishWrites): void {
    const { clock, requestMs, view } = this.#context;
    const { epoch } = view;
    const members = this.#findOldPrimaries();
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#completion = promise;
    const complete = () => {
      timer.cancel();
      this.#completedEpoch = Math.max(this.#completedEpoch, epoch);
      if (this.#completion === promise) this.#completion = undefined;
      resolve();
    };
    const timer = clock.after(WAIT_TIMEOUTS * requestMs, complete);
    if (members.length === 0) complete();
    else void Promise.all(members.map(finishWrites)).then(complete);
  }

  /** Registers a write of a migrating slot, which has ended when the promise settles. */
  addWrite(ending: Promise<unknown>): void {
    const remove = () => this.#writes.delete(ending);
    this.#writes.add(ending);
    ending.then(remove, remove);
  }

  /** Resolves when the writes that are pending at this moment have ended. */
  whenWritesEnd(): Promise<unknown> {
    return Promise.allSettled([...this.#writes]);
  }

  #hasSwitched(keyspace: Keyspace, slot: Slot): boolean {
    const { view } = this.#context;
    if (view.ledSince(keyspace, slot) <= this.#completedEpoch) return false;
    return view.primaries(keyspace, slot).includes(view.self);
  }

  /** Returns the live old primaries of the slots that have switched to this node. */
  #findOldPrimaries(): MemberIndex[] {
    const { view } = this.#context;
    if (!view.isMigrating) return [];
    const members = new Set<MemberIndex>();
    for (const keyspace of view.keyspaces) {
      if (view.twinOf(keyspace.number) !== keyspace.number) continue;
      // The predicate is called for at least one slot of each pair of old and new primaries.
      view.slotsWhere((slot) => {
        if (!this.#hasSwitched(view.keyspace(keyspace.number, slot), slot)) return false;
        for (const member of view.otherSide(keyspace, slot)?.primaries ?? []) members.add(member);
        return true;
      });
    }
    return [...members].filter((member) => view.isAlive(member));
  }
}
