// Delivers hinted copies to their target nodes once those nodes are back. Each pass iterates over
// all hints and sends the current copy of each key, until no hint is left. Delivering a copy twice
// is harmless, because copies are merged. A key for which the target misses another write during
// the delivery is delivered again.
//
// If the target has left the cluster or the slot has migrated, all current replicas receive the
// copy. The hints for each other data center have their own passes (link-hints.ts), so a slow link
// delays no other delivery.

import { ByteReader } from '../../../base/bytes.ts';
import { messageOf } from '../../../base/errors.ts';
import type { Timer } from '../../../base/host/host.ts';
import { PacedWindow } from '../../admission/paced-window.ts';
import { readVersion } from '../../causality/object-format.ts';
import { EMPTY_VECTOR, mergeVectors, type VersionVector } from '../../causality/version-vector.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { areLocal, byDataCenter, hasOtherDataCenters } from '../../protocol/cluster-view.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { Hint } from '../replica/hint-store.ts';
import { listOtherReplicas } from '../replica/hinted-copies.ts';
import { CopySender, isTooLarge } from './copy-sender.ts';
import { LinkHints } from './link-hints.ts';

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
  /** The delivery to each other data center, by its name. */
  readonly #links = new Map<string, LinkHints>();
  #timer: Timer | undefined;
  #delivered = 0;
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
    for (const link of this.#links.values()) count -= link.undeliverable;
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
    for (const link of this.#links.values()) link.close();
  }

  async #run(): Promise<void> {
    const { hints, log } = this.#context;
    try {
      if (hints.mayLoadMore) await hints.load();
      for (const target of hints.pending.keys()) void this.#linkTo(target)?.run();
      if (this.#isAnyTargetBack()) await this.#runPass();
    } catch (error) {
      // Client requests report a failing disk as well. The next pass tries again.
      log.warn('hints not delivered', { why: messageOf(error) });
    }
    if (!this.#isClosed) this.start();
  }

  #isAnyTargetBack(): boolean {
    const targets = [...this.#context.hints.pending.keys()];
    return targets.some((target) => {
      return this.#hasLeft(target) || (this.#linkTo(target)?.hasStrayHints ?? this.#isBack(target));
    });
  }

  /** Returns the delivery to the target's data center, unless that is this node's data center. */
  #linkTo(target: number): LinkHints | undefined {
    const { view } = this.#context;
    const member = view.memberNumbered(target);
    if (member === undefined || areLocal(view, [member])) return undefined;
    const dataCenter = view.dataCenterOf(member);
    const link = this.#links.get(dataCenter) ?? new LinkHints(this.#context, dataCenter);
    this.#links.set(dataCenter, link);
    if (this.#isClosed) link.close();
    return link;
  }

  async #runPass(): Promise<void> {
    const { clock, hints, log, view } = this.#context;
    // Repairs across a link wait for old hints (link-turns.ts), so their age is kept exact.
    const startMs = hasOtherDataCenters(view) ? clock.wallMs() : undefined;
    const emptied = new Set(hints.pending.keys().filter((each) => !this.#linkTo(each)));
    this.#delivered = 0;
    this.#failedTargets.clear();
    this.#tooLarge = 0;
    for await (const hint of hints.all()) {
      if (this.#isClosed) return;
      if (this.#linkTo(hint.target)?.isResponsibleFor(hint)) continue;
      const members = this.#recipients(hint);
      if (!members.every((member) => this.#isReachable(member))) emptied.delete(hint.target);
      else await this.#window.begin(() => this.#deliver(hint, members));
    }
    await this.#window.drained();
    this.#undeliverable = this.#tooLarge;
    if (startMs !== undefined && this.#failedTargets.size === 0) {
      for (const target of emptied) hints.recordOldest(target, startMs);
    }
    if (this.#delivered > 0) log.info('hints delivered', { count: this.#delivered });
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
    const replicas = view.replicas(view.keyspace(at.keyspace, at.slot), at.slot);
    const member = view.memberNumbered(target);
    if (member !== undefined && replicas.includes(member)) return [member];
    return replicas.filter((each) => each !== view.self);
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
    let isClaimed = true;
    try {
      const keyspace = view.keyspace(at.keyspace, at.slot);
      // Under another topology, a pass for the target's data center may have taken the hint.
      if (this.#linkTo(hint.target) === undefined) await replica.hinted.beginHintDelivery(hint);
      else isClaimed = (await replica.hinted.claimHints(at, hint.target, [])).length > 0;
      if (!isClaimed) return;
      // If this node is coordinating a write of the key, the delivery waits for its outcome.
      const object = await replica.tentative.settle(at, replica.read(keyspace, at));
      if (object === undefined) {
        if (await replica.hinted.removeDeliveredHint(hint, [EMPTY_VECTOR], undefined)) {
          this.#delivered += 1;
        }
        return;
      }
      const contexts = await this.#sendCopy(hint, object, members);
      if (contexts === undefined) return;
      const others = listOtherReplicas(view, hint);
      if (await replica.hinted.removeDeliveredHint(hint, contexts, others)) this.#delivered += 1;
    } catch (error) {
      for (const member of members) this.#failedTargets.add(member);
      log.warn('hint not delivered', { slot: at.slot, why: messageOf(error) });
    } finally {
      if (isClaimed) hints.endDelivery(hint);
    }
  }

  /** Resolves with the contexts that the members have stored, or undefined if any has failed. */
  async #sendCopy(
    hint: Hint,
    object: Buffer,
    members: readonly MemberIndex[],
  ): Promise<VersionVector[] | undefined> {
    const { view } = this.#context;
    const sent = readVersion(new ByteReader(object)).context;
    const contexts: VersionVector[] = [];
    const [near = [], ...far] = byDataCenter(view, members);
    for (const member of near) {
      const response = await this.#sender.send(member, hint.at, object);
      const isStored = response.kind === 'stored';
      if (!isStored) {
        if (isTooLarge(response)) this.#tooLarge += 1;
        else this.#failedTargets.add(member);
        return undefined;
      }
      // The response to a batch lists only what the member knows beyond the copy that was sent.
      contexts.push(mergeVectors(sent, response.context));
    }
    for (const group of far) {
      const link = this.#linkTo(view.nodeNumber(group[0] as MemberIndex));
      const stored = await link?.deliverTo(group, hint);
      if (stored === undefined) {
        for (const member of group) this.#failedTargets.add(member);
        return undefined;
      }
      contexts.push(...stored);
    }
    // This node is the only replica of the slot.
    if (members.length === 0) contexts.push(sent);
    return contexts;
  }
}
