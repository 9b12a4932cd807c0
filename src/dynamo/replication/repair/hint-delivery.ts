// Delivers hinted copies to their target nodes once those nodes are back. Each pass iterates over
// all hints and sends the current copy of each key, until no hint is left. Delivering a copy twice
// is harmless, because copies are merged. A key for which the target misses another write during
// the delivery is delivered again.
//
// If the target has left the cluster or the slot has migrated, all current replicas receive the
// copy.

import { ByteReader } from '../../../base/bytes.ts';
import { messageOf } from '../../../base/errors.ts';
import type { Timer } from '../../../base/host/host.ts';
import { readVersion } from '../../causality/object-format.ts';
import { EMPTY_VECTOR, mergeVectors, type VersionVector } from '../../causality/version-vector.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { PeerResponse } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import { PacedWindow } from '../load/paced-window.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { Hint } from '../replica/hint-store.ts';
import { CopySender } from './copy-sender.ts';

/** Interval between checks for targets that have come back. */
const IDLE_INTERVAL_MS = 500;
/** The check interval while a hinted copy is too large for a frame. */
const TOO_LARGE_RETRY_MS = 10_000;

export class HintDelivery {
  readonly #context: ReplicationContext;
  readonly #sender: CopySender;
  readonly #window = new PacedWindow();
  /** Targets that failed to respond in this pass. The next pass tries them again. */
  readonly #failedTargets = new Set<MemberIndex>();
  #timer: Timer | undefined;
  #tooLarge = 0;
  /** Number of hints that were too large for their targets in the last complete pass. */
  #undeliverable = 0;
  #isClosed = false;

  constructor(context: ReplicationContext) {
    this.#context = context;
    this.#sender = new CopySender(context, this.#window);
  }

  /** Number of remaining hints, excluding hints whose copies are too large to send. */
  get deliverable(): number {
    let count = -this.#undeliverable;
    for (const hints of this.#context.hints.pending.values()) count += hints.count;
    return Math.max(0, count);
  }

  start(): void {
    const idleMs = this.#tooLarge > 0 ? TOO_LARGE_RETRY_MS : IDLE_INTERVAL_MS;
    this.#timer = this.#context.clock.about(idleMs, () => this.#run());
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#window.close();
  }

  async #run(): Promise<void> {
    const { hints, log } = this.#context;
    try {
      if (hints.mayLoadMore) await hints.load();
      if (this.#isAnyTargetBack()) await this.#runPass();
    } catch (error) {
      // Client requests report a failing disk as well. The next pass tries again.
      log.warn('hints not delivered', { why: messageOf(error) });
    }
    if (!this.#isClosed) this.start();
  }

  #isAnyTargetBack(): boolean {
    const targets = [...this.#context.hints.pending.keys()];
    return targets.some((target) => this.#hasLeft(target) || this.#isBack(target));
  }

  async #runPass(): Promise<void> {
    const { hints, log } = this.#context;
    const before = hints.counters.delivered;
    this.#failedTargets.clear();
    this.#tooLarge = 0;
    for await (const hint of hints.all()) {
      if (this.#isClosed) return;
      const members = this.#recipients(hint);
      if (!members.every((member) => this.#isReachable(member))) continue;
      await this.#window.begin(() => this.#deliver(hint, members));
    }
    await this.#window.drained();
    this.#undeliverable = this.#tooLarge;
    const count = hints.counters.delivered - before;
    if (count > 0) log.info('hints delivered', { count });
    if (this.#tooLarge > 0) log.warn('hints too large for their target', { count: this.#tooLarge });
  }

  #isBack(target: number): boolean {
    const { view } = this.#context;
    const member = view.memberNumbered(target);
    return member !== undefined && view.isAlive(member);
  }

  /** Whether the target has left the cluster, or has given up all its slots while it was down. */
  #hasLeft(target: number): boolean {
    const { view } = this.#context;
    const member = view.memberNumbered(target);
    if (member === undefined || !view.isPresent(member)) return true;
    return view.keyspaces.every((keyspace) => view.heldBy(keyspace, member).size === 0);
  }

  #isReachable(member: MemberIndex): boolean {
    return this.#context.view.isAlive(member) && !this.#failedTargets.has(member);
  }

  /**
   * Returns the hint's target, or the other replicas of the slot if the target is not a replica of
   * it.
   */
  #recipients({ at, target }: Hint): readonly MemberIndex[] {
    const { view } = this.#context;
    const holders = view.holders(view.keyspace(at.keyspace, at.slot), at.slot);
    const member = view.memberNumbered(target);
    if (member !== undefined && holders.includes(member)) return [member];
    return holders.filter((holder) => holder !== view.self);
  }

  /**
   * Sends this node's copy of the key to `members`, which is usually just the primary that the hint
   * names. The hint is removed only after all of them have stored the copy, so a later pass repeats
   * a failed delivery. Never rejects.
   */
  async #deliver(hint: Hint, members: readonly MemberIndex[]): Promise<void> {
    const { budget, hints, replica, view, log } = this.#context;
    const { at } = hint;
    await budget.turn('repair');
    try {
      const keyspace = view.keyspace(at.keyspace, at.slot);
      await replica.hinted.beginHintDelivery(hint);
      // If this node is coordinating a write of the key, the delivery waits for its outcome.
      const object = await replica.tentative.settle(at, replica.read(keyspace, at));
      if (object === undefined) {
        await replica.hinted.removeDeliveredHint(hint, [EMPTY_VECTOR], undefined);
        return;
      }
      const sent = readVersion(new ByteReader(object)).context;
      const contexts: VersionVector[] = [];
      for (const member of members) {
        const response = await this.#sender.send(member, at, object);
        const isStored = response.kind === 'stored';
        if (!isStored) {
          if (isTooLarge(response)) this.#tooLarge += 1;
          else this.#failedTargets.add(member);
          return;
        }
        // The response to a batch lists only what the member knows beyond the copy that was sent.
        contexts.push(mergeVectors(sent, response.context));
      }
      // This node is the only replica of the slot.
      if (members.length === 0) contexts.push(sent);
      await replica.hinted.removeDeliveredHint(hint, contexts, this.#otherReplicas(keyspace, hint));
    } catch (error) {
      for (const member of members) this.#failedTargets.add(member);
      log.warn('hint not delivered', { slot: at.slot, why: messageOf(error) });
    } finally {
      hints.endDelivery(hint);
    }
  }

  /**
   * Returns the node numbers of the other replicas if this node is only a fallback. Returns
   * undefined if this node is a replica, and so keeps its copy.
   */
  #otherReplicas(keyspace: Keyspace, { at, target }: Hint): readonly number[] | undefined {
    const { view } = this.#context;
    const holders = view.holders(keyspace, at.slot);
    if (holders.includes(view.self)) return undefined;
    return holders.map((each) => view.nodeNumber(each)).filter((number) => number !== target);
  }
}

function isTooLarge(response: PeerResponse): boolean {
  return response.kind === 'refused' && response.code === 'VALUE_TOO_LARGE';
}
