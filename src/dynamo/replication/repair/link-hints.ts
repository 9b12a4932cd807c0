// Delivers the hints for the members of one other data center. All hints for a key are delivered
// together, so its copy crosses the link at most once:
//
//   n1 ── offer-hints ──► n4   has the version: it takes over the hints (hint-offers.ts)
//   n1 ── store-many ───► n4   otherwise; n4 relays the copy to n5
//
// The hint for n6, which is down, stays, and n4 takes it over in the next pass. A fallback offers
// nothing, because it has promised to keep its copy until the target itself has it.

import { ByteReader } from '../../../base/bytes.ts';
import { messageOf } from '../../../base/errors.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import { readVersion } from '../../causality/object-format.ts';
import { EMPTY_VECTOR, mergeVectors, type VersionVector } from '../../causality/version-vector.ts';
import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import { listNeighbours } from '../../protocol/cluster-view.ts';
import type { HintVerdict, OfferedHint } from '../../protocol/messages/catch-up-messages.ts';
import { callPeer } from '../../protocol/peers.ts';
import { readVersionBytes } from '../fast-path/reads/read-responder.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { Hint } from '../replica/hint-store.ts';
import { listOtherReplicas } from '../replica/hinted-copies.ts';
import { isTooLarge } from './copy-sender.ts';
import { LinkCopies } from './link-copies.ts';
import { LinkWindow, type SetSize } from './link-window.ts';
import { TickBatches } from './tick-batches.ts';

/** The pause after a pass that could attempt nothing, unless a member comes back earlier. */
const FUTILE_PAUSE_MS = 10_000;

/** The hints for a key are in one slot, so they are usually within this many keys of a scan. */
const BEGUN_KEYS_MAX = 256;

/** The hints for one key, by their targets. */
type KeyHints = ReadonlyMap<MemberIndex, Hint>;

interface Offer {
  readonly delegate: MemberIndex;
  readonly targets: readonly number[];
  readonly hint: OfferedHint & KeyAt;
  readonly resolve: (verdict: HintVerdict) => void;
}

interface OutgoingCopy {
  readonly at: KeyAt;
  readonly targets: readonly MemberIndex[];
  /** The targets, and further replicas that probably lack the copy too. */
  readonly members: readonly MemberIndex[];
}

export class LinkHints {
  readonly #context: ReplicationContext;
  readonly #dataCenter: string;
  readonly #copies: LinkCopies;
  readonly #offers: TickBatches<Offer>;
  /** Holds each key from its offer to the removal of its hints. */
  readonly #keyWindow = new LinkWindow();
  readonly #copyWindow = new LinkWindow();
  /** The members that have failed in this pass, and in the last pass with failures. */
  #failed = new Set<MemberIndex>();
  #failedBefore = new Set<MemberIndex>();
  /** Maps a target's node number to the time of its oldest hint that this pass has left. */
  readonly #oldestLeftMs = new Map<number, number>();
  #attempts = 0;
  #tooLarge = 0;
  #undeliverable = 0;
  /** Set after a futile pass, with the members that were alive in it. */
  #pause: { readonly untilMs: number; readonly alive: readonly MemberIndex[] } | undefined;
  #hasStrayHints = false;
  #isRunning = false;
  #isClosed = false;

  constructor(context: ReplicationContext, dataCenter: string) {
    this.#context = context;
    this.#dataCenter = dataCenter;
    this.#copies = new LinkCopies(context);
    this.#offers = new TickBatches(context.clock, (offers) => void this.#sendOffers(offers));
  }

  /** Number of hints that were too large for their targets in the last complete pass. */
  get undeliverable(): number {
    return this.#undeliverable;
  }

  /** Whether the last complete pass has met hints for which it is not responsible. */
  get hasStrayHints(): boolean {
    return this.#hasStrayHints;
  }

  close(): void {
    this.#isClosed = true;
    this.#keyWindow.close();
    this.#copyWindow.close();
  }

  /** Begins a pass, unless a pass is running or would be futile. Never rejects. */
  async run(): Promise<void> {
    const { clock, log, view } = this.#context;
    const alive = this.#listMembers().filter((member) => view.isAlive(member));
    const pause = this.#pause;
    const isPaused = pause !== undefined && clock.monotonicMs() < pause.untilMs;
    const isAnyBack = alive.some((member) => !isPaused || !pause.alive.includes(member));
    if (this.#isRunning || !isAnyBack) return;
    this.#isRunning = true;
    try {
      await this.#runPass();
      const isFutile = this.#attempts === this.#tooLarge;
      const untilMs = clock.monotonicMs() + FUTILE_PAUSE_MS;
      this.#pause = isFutile ? { untilMs, alive } : undefined;
    } catch (error) {
      log.warn('hints not delivered', { why: messageOf(error) });
    }
    this.#isRunning = false;
  }

  /** Whether the hint names a replica of its key in this data center. */
  isResponsibleFor({ at, target }: Hint): boolean {
    const member = this.#context.view.memberNumbered(target);
    return member !== undefined && this.#listFarReplicas(at).includes(member);
  }

  /**
   * Brings the local copy to these replicas of the data center, for a hint whose target is no
   * replica. Resolves with their contexts, or with undefined unless all have the copy.
   */
  async deliverTo(members: readonly MemberIndex[], hint: Hint) {
    // The caller avoids failed members itself, and there may be no pass that forgets them.
    if (!this.#isRunning) this.#forgetFailures();
    const contexts = await this.#bringCopy(members, hint, () => undefined);
    return members.every((member) => contexts.has(member)) ? [...contexts.values()] : undefined;
  }

  async #runPass(): Promise<void> {
    const { clock, hints, log, view } = this.#context;
    const startMs = clock.wallMs();
    const targets = this.#listMembers().map((member) => view.nodeNumber(member));
    const countDelivered = () => sumOf(targets, (each) => hints.deliveredTo(each));
    const before = countDelivered();
    this.#forgetFailures();
    for (const target of targets) hints.beginPass(target);
    this.#oldestLeftMs.clear();
    this.#attempts = 0;
    this.#tooLarge = 0;
    let hasStrayHints = false;
    const begun = new Set<string>();
    try {
      for await (const hint of hints.all()) {
        if (this.#isClosed) return;
        if (!targets.includes(hint.target)) continue;
        const isStray = !this.isResponsibleFor(hint);
        hasStrayHints ||= isStray;
        if (isStray || !this.#mayDeliver(hint)) this.#noteLeft(hint);
        else if (isNewKey(begun, hint.at))
          await this.#keyWindow.begin((setSize) => this.#deliver(hint, setSize));
      }
    } finally {
      await this.#keyWindow.drained();
    }
    for (const target of targets) {
      hints.recordOldest(target, Math.min(startMs, this.#oldestLeftMs.get(target) ?? startMs));
    }
    this.#hasStrayHints = hasStrayHints;
    this.#undeliverable = this.#tooLarge;
    const count = countDelivered() - before;
    if (count > 0) log.info('hints delivered', { count, to: this.#dataCenter });
    if (this.#tooLarge > 0) log.warn('hints too large for their target', { count: this.#tooLarge });
  }

  #forgetFailures(): void {
    if (this.#failed.size > 0) this.#failedBefore = this.#failed;
    this.#failed = new Set();
  }

  #listMembers(): MemberIndex[] {
    const { view } = this.#context;
    const members = Array.from({ length: view.memberCount }, (_, member) => member);
    return members.filter((member) => view.dataCenterOf(member) === this.#dataCenter);
  }

  #listReplicas({ keyspace, slot }: KeyAt): readonly MemberIndex[] {
    const { view } = this.#context;
    return view.replicas(view.keyspace(keyspace, slot), slot);
  }

  #listFarReplicas(at: KeyAt): MemberIndex[] {
    const { view } = this.#context;
    return this.#listReplicas(at).filter((each) => view.dataCenterOf(each) === this.#dataCenter);
  }

  #isReachable(member: MemberIndex): boolean {
    return this.#context.view.isAlive(member) && !this.#failed.has(member);
  }

  #mayOffer(at: KeyAt): boolean {
    const { view } = this.#context;
    return this.#listReplicas(at).includes(view.self);
  }

  #mayDeliver({ at, target }: Hint): boolean {
    const member = this.#context.view.memberNumbered(target) as MemberIndex;
    const receivers = this.#mayOffer(at) ? this.#listFarReplicas(at) : [member];
    return receivers.some((each) => this.#isReachable(each));
  }

  #noteLeft({ target, sinceMs }: Hint): void {
    this.#oldestLeftMs.set(target, Math.min(sinceMs, this.#oldestLeftMs.get(target) ?? sinceMs));
  }

  /** Delivers the hint, and the other hints for its key. Never rejects. */
  async #deliver(found: Hint, setSize: SetSize): Promise<void> {
    const { budget, hints, log, replica, view } = this.#context;
    const { at } = found;
    let claimed: KeyHints = new Map();
    try {
      await budget.turn('repair');
      claimed = await this.#claimHints(found);
      if (claimed.size === 0) return;
      this.#attempts += claimed.size;
      const contexts = await this.#bringCopy([...claimed.keys()], found, setSize);
      await budget.turn('repair');
      for (const [member, hint] of claimed) {
        const context = contexts.get(member);
        if (context === undefined) this.#noteLeft(hint);
        else
          await replica.hinted.removeDeliveredHint(hint, [context], listOtherReplicas(view, hint));
      }
    } catch (error) {
      for (const hint of [found, ...claimed.values()]) this.#noteLeft(hint);
      for (const member of claimed.keys()) this.#failed.add(member);
      log.warn('hint not delivered', { slot: at.slot, why: messageOf(error) });
    } finally {
      for (const hint of claimed.values()) hints.endDelivery(hint);
    }
  }

  /**
   * Returns no hints if the key has been delivered, or is being delivered, because the pass has met
   * another of its hints first.
   */
  async #claimHints({ at, target }: Hint): Promise<KeyHints> {
    const { replica, view } = this.#context;
    const others = this.#listFarReplicas(at).map((member) => view.nodeNumber(member));
    const claimed = await replica.hinted.claimHints(at, target, others);
    return new Map(claimed.map((hint) => [view.memberNumbered(hint.target) as MemberIndex, hint]));
  }

  /**
   * Returns the context of each target that has the local copy, or for which a neighbour has taken
   * over the hint. Rejects if the local disk fails.
   */
  async #bringCopy(targets: readonly MemberIndex[], { at, sinceMs }: Hint, setSize: SetSize) {
    const { view } = this.#context;
    const found = await readVersionBytes(this.#context, at);
    setSize(at.key.length);
    if (found === undefined) return new Map(targets.map((target) => [target, EMPTY_VECTOR]));
    const delegate = this.#mayOffer(at) ? this.#chooseDelegate(targets, at) : undefined;
    if (delegate === undefined) return await this.#sendCopy({ at, targets, members: targets });
    const version = readVersion(new ByteReader(found));
    const numbers = targets.map((target) => view.nodeNumber(target)).sort((a, b) => a - b);
    const verdict = await new Promise<HintVerdict>((resolve) => {
      const offer = { delegate, targets: numbers, hint: { ...at, version }, resolve };
      this.#offers.add(`${delegate} ${at.keyspace} ${numbers}`, offer);
    });
    if (verdict === 'taken') return new Map(targets.map((target) => [target, version.context]));
    const isUnderWay = !targets.includes(delegate) && this.#mayBeUnderWay(sinceMs);
    if (verdict === 'deferred' || isUnderWay) return new Map<MemberIndex, VersionVector>();
    const neighbours = listNeighbours(view, delegate, this.#listFarReplicas(at));
    const members = [...new Set([delegate, ...targets, ...neighbours])];
    return await this.#sendCopy({ at, targets, members });
  }

  /** Whether a write of this time may still be on its way to the replicas without a hint. */
  #mayBeUnderWay(sinceMs: number): boolean {
    const { clock, peers, requestMs } = this.#context;
    const isRecent = Math.abs(clock.wallMs() - sinceMs) < requestMs;
    return isRecent || peers.measureBacklogProgress() !== undefined;
  }

  /**
   * Prefers a replica that has not missed the write. The choice depends on little else, so that the
   * offers of different nodes meet on one replica.
   */
  #chooseDelegate(targets: readonly MemberIndex[], at: KeyAt): MemberIndex | undefined {
    const { view } = this.#context;
    const rankOf = (member: MemberIndex) => {
      const isDoubtful = this.#failedBefore.has(member) || view.rejectsWrites(member);
      return 2 * Number(isDoubtful) + Number(targets.includes(member));
    };
    const reachable = this.#listFarReplicas(at).filter((member) => this.#isReachable(member));
    return reachable.sort((one, other) => rankOf(one) - rankOf(other))[0];
  }

  async #sendOffers(offers: readonly Offer[]): Promise<void> {
    const { peers, requestMs } = this.#context;
    const { delegate, targets, hint: first } = offers[0] as Offer;
    const hints = offers.map(({ hint }) => hint);
    const request = { kind: 'offer-hints', keyspace: first.keyspace, targets, hints } as const;
    const response = await callPeer(peers, delegate, request, requestMs);
    if (response.kind !== 'hint-verdicts') this.#failed.add(delegate);
    const verdicts = response.kind === 'hint-verdicts' ? response.verdicts : [];
    for (const [index, { resolve }] of offers.entries()) resolve(verdicts[index] ?? 'deferred');
  }

  /** Returns the context of each member that has stored the copy. */
  #sendCopy(copy: OutgoingCopy): Promise<Map<MemberIndex, VersionVector>> {
    return new Promise((resolve, reject) => {
      this.#copyWindow.begin((setSize) => this.#sendNow(copy, setSize).then(resolve, reject));
    });
  }

  async #sendNow({ at, targets, members }: OutgoingCopy, setSize: SetSize) {
    const { budget, replica, view } = this.#context;
    const contexts = new Map<MemberIndex, VersionVector>();
    await budget.turn('repair');
    // If this node is coordinating a write of the key, the delivery waits for its outcome.
    const object = await replica.tentative.settle(at, replica.read(view.keyspace(at.keyspace), at));
    const reachable = members.filter((member) => this.#isReachable(member));
    if (object === undefined || reachable.length === 0) return contexts;
    setSize(object.length);
    const sent = readVersion(new ByteReader(object)).context;
    for (const [member, response] of await this.#copies.send(reachable, at, object)) {
      if (response.kind === 'stored') contexts.set(member, mergeVectors(sent, response.context));
      else if (isTooLarge(response)) this.#tooLarge += Number(targets.includes(member));
      else this.#failed.add(member);
    }
    return contexts;
  }
}

/** Saves the attempts to claim hints that a delivery has claimed together with an earlier hint. */
function isNewKey(begun: Set<string>, { keyspace, key }: KeyAt): boolean {
  const name = `${keyspace} ${key.toString('latin1')}`;
  if (begun.has(name)) return false;
  if (begun.size === BEGUN_KEYS_MAX) begun.clear();
  begun.add(name);
  return true;
}
