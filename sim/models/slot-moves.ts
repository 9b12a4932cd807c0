// A model of one key in one slot whose replica set changes repeatedly (slot-topology.ts). Each
// method is one event: a node adopts a topology, a message arrives, a comparison ends. The caller
// decides the order of events (slot-schedules.ts). Any rule of the protocol can be disabled to show
// that it is needed.
//
// Writes are represented as bits of a number, so a run of a thousand events takes a fraction of a
// millisecond. A whole-cluster simulation takes a second, and some bugs appear in only one of
// 100,000 runs.
//
// The model checks each completed read: the read knows every write that was acknowledged before it
// began; it returns no value that such a write replaced; and it returns the value of each such
// write, unless that write was itself replaced.

import { assert } from '../../src/base/assert.ts';
import { canMigrateWithout } from '../../src/cluster/topology/missing-replicas.ts';
import { DEFAULT_KEYSPACE } from '../../src/dynamo/protocol/keyspace.ts';
import {
  type Copy,
  EMPTY_COPY,
  EMPTY_HEARTBEAT,
  type Heartbeat,
  isWithin,
  ModelNode,
  merged,
  NEXT_STEP,
  type Purge,
  type Request,
  sizeOf,
  WRITES_MAX,
  type WriteSet,
} from './slot-node.ts';
import type { Rule } from './slot-rules.ts';
import {
  ARRIVED,
  advanced,
  cancelled,
  changed,
  FILLING,
  markedAway,
  type NodeSet,
  planned,
  RESTING,
  type SlotTopology,
  SWITCHING,
  unchanged,
} from './slot-topology.ts';

export interface Quorums {
  /** Read and write quorum sizes, capped at the length of the preference list. */
  readonly read: number | 'majority';
  readonly write: number | 'majority';
}

/** A topology change that a controller may propose. */
export type Change =
  | { readonly kind: 'plan'; readonly next: NodeSet }
  | { readonly kind: 'lose'; readonly lost: NodeSet }
  | { readonly kind: 'mark'; readonly away: NodeSet }
  | { readonly kind: 'advance' | 'cancel' | 'other slot' };

export type Violation = 'stale' | 'came back' | 'vanished' | 'shown and gone' | 'left behind';

interface Message {
  readonly kind: 'store' | 'stored' | 'read' | 'version';
  readonly from: number;
  readonly to: number;
  readonly epoch: number;
  readonly request: Request;
  readonly copy: Copy;
}

export class SlotMoves {
  /** A full owner that keeps the slot takes nothing over, unless the list shrinks. */
  areOwnersFull = false;
  /** Whether a filling slot was allowed to advance without a member that is marked as down. */
  hasSparedMember = false;
  readonly nodes: readonly ModelNode[];
  readonly messages: Message[] = [];
  /** All decided topologies, in epoch order. */
  readonly topologies: SlotTopology[];
  violation: Violation | undefined;
  /** Number of writes so far. `#deletes` is the set of writes that are deletes. */
  #writes = 0;
  #deletes: WriteSet = 0;
  #acknowledged: WriteSet = 0;
  /**
   * The writes replaced by each write, by any acknowledged write, and by any write at all,
   * respectively.
   */
  readonly #replacedBy: WriteSet[] = [];
  #replacedByAcknowledged: WriteSet = 0;
  #replaced: WriteSet = 0;
  /** The writes that any read has returned. */
  #returnedByReads: WriteSet = 0;
  #purge: Purge | undefined;
  readonly #quorums: Quorums;
  readonly #disabledRule: Rule | undefined;

  constructor(nodes: number, first: SlotTopology, quorums: Quorums, without?: Rule) {
    this.nodes = Array.from({ length: nodes }, (_, index) => new ModelNode(index, first, nodes));
    this.topologies = [first];
    this.#quorums = quorums;
    this.#disabledRule = without;
  }

  get latest(): SlotTopology {
    return this.topologies[this.topologies.length - 1] as SlotTopology;
  }

  get acknowledged(): number {
    return sizeOf(this.#acknowledged);
  }

  // Topologies

  /** A node learns of a newer topology, persists it and routes by it. */
  adoptTopology(index: number, topology: SlotTopology): void {
    const node = this.#node(index);
    if (topology.epoch <= node.topology.epoch) return;
    const before = node.topology;
    node.topology = topology;
    if (!isResting(node, topology.readers) && this.#isRuleEnabled('purge at rest'))
      node.purge = undefined;
    if (topology.since === before.since) return;
    node.handedOverBy = 0;
    node.handOvers.length = 0;
  }

  heartbeat(from: number, to: NodeSet): void {
    const sender = this.#node(from);
    const { topology, handedOverBy } = sender;
    const needed = topology.owners & ~absentIn(topology) & ~sender.bit;
    const isFilled = topology.stage === FILLING && isWithin(needed, handedOverBy);
    const heartbeat = {
      taken: this.#adoptedEpochOf(sender),
      filledSince: isFilled ? topology.since : 0,
    };
    for (const node of this.nodes) {
      if (((to | sender.bit) & node.bit) !== 0) node.heard[from] = heartbeat;
    }
  }

  #adoptedEpochOf({ topology, requests }: ModelNode): number {
    let taken = topology.epoch;
    if (!this.#isRuleEnabled('requests over')) return taken;
    for (const request of requests) taken = Math.min(taken, request.topology.epoch);
    return taken;
  }

  /** Returns whether the node knows that every node in `awaited` has adopted the epoch. */
  #knowsAdopted(node: ModelNode, epoch: number, awaited: NodeSet): boolean {
    return this.nodes.every((other) => {
      return (awaited & other.bit) === 0 || (node.heard[other.index] as Heartbeat).taken >= epoch;
    });
  }

  /**
   * A controller proposes the next topology, if it has the latest topology and knows that the
   * preconditions hold.
   */
  propose(controller: number, change: Change): void {
    const node = this.#node(controller);
    const { latest } = this;
    if (node.topology !== latest) return;
    const next = this.#changed(latest, change);
    // A node that the new topology declares lost or down may never adopt the previous topology. A
    // node whose mark is removed must have adopted it.
    const awaited = (latest.awaited | (latest.away ?? 0)) & ~absentIn(next);
    if (this.#isRuleEnabled('taken') && !this.#knowsAdopted(node, latest.epoch, awaited)) return;
    if (change.kind === 'advance' && this.#isHeldUp(latest)) return;
    const isFilled = latest.stage === FILLING && change.kind === 'advance';
    if (isFilled && !this.#isHandedOver(node)) return;
    this.topologies.push(next);
  }

  #changed(latest: SlotTopology, change: Change): SlotTopology {
    switch (change.kind) {
      case 'plan':
        return planned(latest, change.next);
      case 'lose': {
        const next = changed(latest, { lost: change.lost });
        return this.#isRuleEnabled('anew without lost') ? next : { ...next, since: latest.since };
      }
      case 'mark':
        return markedAway(latest, change.away);
      case 'other slot':
        return unchanged(latest);
      case 'cancel':
        if (this.#isRuleEnabled('cancel in steps')) return cancelled(latest);
        return changed(latest, { next: latest.owners, stage: RESTING });
      case 'advance': {
        const skips = latest.stage === FILLING && !this.#isRuleEnabled('switching');
        const next = skips ? changed(latest, { stage: ARRIVED }) : advanced(latest);
        return this.#isRuleEnabled('mark renewed') ? { ...next, awayIn: next.epoch } : next;
      }
    }
  }

  /** Whether the slot must wait for a member that is marked as down. */
  #isHeldUp(topology: SlotTopology): boolean {
    const { away = 0, isOriginal, next, owners, stage } = topology;
    if (((owners | next) & away) === 0 || stage === ARRIVED) return false;
    if (isOriginal) return true;
    const sides = [owners, next].map((list) => {
      const r = sizeOfQuorum(this.#quorums.read, list);
      const w = sizeOfQuorum(this.#quorums.write, list);
      const primaries = this.nodes.flatMap(({ bit, index }) => ((list & bit) === 0 ? [] : index));
      return { keyspace: { ...DEFAULT_KEYSPACE, n: primaries.length, r, w }, primaries };
    });
    const isMissing = (index: number) => (absentIn(topology) & (1 << index)) !== 0;
    const isOutvoted = canMigrateWithout(isMissing, sides, { dataCenterOf: () => '' });
    if (isOutvoted && stage === FILLING) this.hasSparedMember = true;
    return !isOutvoted && this.#isRuleEnabled('away outvoted');
  }

  #isHandedOver(controller: ModelNode): boolean {
    if (!this.#isRuleEnabled('handed over')) return true;
    const { away = 0, owners, next, since } = controller.topology;
    const isExcused = this.areOwnersFull && sizeOf(next & (owners | ~away)) >= sizeOf(owners);
    const receivers = next & ~absentIn(controller.topology);
    const needed = receivers & (this.#isRuleEnabled('owners too') && !isExcused ? next : ~owners);
    return this.nodes.every(({ index, bit }) => {
      return (needed & bit) === 0 || (controller.heard[index] as Heartbeat).filledSince === since;
    });
  }

  /**
   * Performs the next of the three steps in which `from` hands the slot over to `to`: read the
   * sender's watermark, compare the copies, then apply both results.
   */
  handOver(from: number, to: number): void {
    const [source, receiver] = [this.#node(from), this.#node(to)];
    const { topology } = receiver;
    const isMeant = topology.stage === FILLING && (topology.next & receiver.bit) !== 0;
    if (!isMeant || (topology.owners & ~absentIn(topology) & source.bit) === 0 || from === to)
      return;
    const begun = receiver.handOvers[from];
    if (begun === undefined) {
      const isLate = this.#knowsAdopted(receiver, topology.since, topology.awaited);
      if (!isLate && this.#isRuleEnabled('late comparisons')) return;
      receiver.handOvers[from] = { watermark: source.watermark, found: undefined };
    } else if (begun.found === undefined) {
      begun.found = { isPresent: source.copy !== undefined, ...source.content };
    } else {
      receiver.learn(begun.found);
      if (this.#isRuleEnabled('watermark')) receiver.watermark |= begun.watermark;
      receiver.handedOverBy |= source.bit;
      receiver.handOvers[from] = undefined;
    }
  }

  /**
   * A node that is no longer a replica drops the slot, if that is safe. `successor` is a current
   * replica of the slot.
   */
  drop(index: number, successor: number): void {
    const node = this.#node(index);
    const { topology } = node;
    if ((topology.writers & node.bit) !== 0) return;
    if ((topology.readers & ~topology.lost & (1 << successor)) === 0) return;
    // Until all nodes have adopted the epoch, some writes still count this copy toward their
    // quorum.
    if (!this.#knowsAdopted(node, topology.epoch, topology.awaited)) return;
    if (node.copy !== undefined && this.#isRuleEnabled('level drop'))
      this.#node(successor).store(node.copy);
    node.copy = undefined;
    node.watermark = 0;
    node.purge = undefined;
    if (this.#isRuleEnabled('another actor')) node.namedAsActor = 0;
  }

  // Requests

  write(index: number, isDelete: boolean): void {
    const node = this.#node(index);
    if (!isCoordinator(node) || this.#writes === WRITES_MAX) return;
    const write = 1 << this.#writes++;
    if (isDelete) this.#deletes |= write;
    // A write's dot is a counter, so it covers all earlier writes of the same actor.
    const seen = node.content.known;
    const before = seen | node.namedAsActor;
    this.#replacedBy.push(seen);
    this.#replaced |= seen;
    node.named |= write;
    node.namedAsActor |= write;
    const copy = { known: before | write, alive: write };
    node.store(copy);
    this.#begin(node, write, copy);
  }

  /**
   * A fallback node coordinates a write because it cannot reach any primary. The copies are sent as
   * hints, and the model does not wait for them. Purges do not cover this write's dot.
   */
  writeAsFallback(index: number): void {
    const node = this.#node(index);
    const { topology, bit, copy } = node;
    const isFallback = (topology.writers & bit) === 0 && copy === undefined;
    if (!isFallback || this.#writes === WRITES_MAX) return;
    const write = 1 << this.#writes++;
    this.#replacedBy.push(0);
    const hint = { known: node.namedAsActor | write, alive: write };
    if (!this.#isRuleEnabled('another actor')) node.namedAsActor |= write;
    const request = this.#requestOf(node, write, hint);
    this.#send(request, 'store', topology.readers, hint);
  }

  read(index: number): void {
    const node = this.#node(index);
    if (isCoordinator(node)) this.#begin(node, 0, node.content);
  }

  #begin(coordinator: ModelNode, write: WriteSet, copy: Copy): void {
    const { topology } = coordinator;
    const request = this.#requestOf(coordinator, write, copy);
    coordinator.requests.add(request);
    if (write === 0) this.#send(request, 'read', topology.readers, copy);
    else this.#send(request, 'store', topology.writers, copy);
    this.#endIfAnswered(request);
  }

  #requestOf(coordinator: ModelNode, write: WriteSet, found: Copy): Request {
    const { topology, bit } = coordinator;
    const [acknowledged, replaced] = [this.#acknowledged, this.#replacedByAcknowledged];
    return { coordinator, topology, write, answered: bit, found, acknowledged, replaced };
  }

  #send(request: Request, kind: 'store' | 'read', to: NodeSet, copy: Copy): void {
    const { coordinator, topology } = request;
    const others = to & ~coordinator.bit & ~topology.lost;
    for (const { bit, index } of this.nodes) {
      if ((others & bit) === 0) continue;
      const { epoch } = topology;
      this.messages.push({ kind, from: coordinator.index, to: index, epoch, request, copy });
    }
  }

  /** Messages may arrive in any order, twice, or never. */
  deliver(message: Message): void {
    const { kind, from, to, epoch, request } = message;
    const node = this.#node(to);
    const { topology } = node;
    if ((topology.lost & (1 << from)) !== 0 && this.#isRuleEnabled('lost unheard')) return;
    const isRequest = kind === 'store' || kind === 'read';
    const isAway = ((topology.away ?? 0) & (1 << from)) !== 0;
    if (isRequest && isAway && epoch < (topology.awayIn ?? 0)) return;
    if (kind === 'store') {
      const isHolder = (topology.writers & node.bit) !== 0 || epoch > topology.epoch;
      if (!isHolder && this.#isRuleEnabled('copies refused')) return;
      node.store(message.copy);
      this.#respond(message, 'stored', EMPTY_COPY);
    } else if (kind === 'read') {
      this.#respond(message, 'version', node.content);
    } else if (node.requests.has(request)) {
      request.answered |= 1 << from;
      if (kind === 'version') request.found = merged(request.found, message.copy);
      this.#endIfAnswered(request);
    }
  }

  #respond({ from, to, request }: Message, kind: Message['kind'], copy: Copy): void {
    const { epoch } = this.#node(to).topology;
    this.messages.push({ kind, from: to, to: from, epoch, request, copy });
  }

  #endIfAnswered(request: Request): void {
    const { topology, write, answered, coordinator } = request;
    const isWrite = write !== 0;
    const lists = isWrite ? topology.writeLists : [topology.readers];
    const counted = isWrite && !this.#isRuleEnabled('both lists') ? [topology.owners] : lists;
    const most = isWrite ? this.#quorums.write : this.#quorums.read;
    for (const list of counted) {
      if (sizeOf(answered & list) < sizeOfQuorum(most, list)) return;
    }
    coordinator.requests.delete(request);
    if (isWrite) {
      this.#acknowledged |= write;
      this.#replacedByAcknowledged |= this.#replacedBy[31 - Math.clz32(write)] as WriteSet;
    } else this.#checkRead(request);
  }

  #checkRead({ found, acknowledged, replaced }: Request): void {
    const mustLive = acknowledged & ~this.#deletes & ~this.#replaced;
    if (!isWithin(acknowledged, found.known)) this.violation ??= 'stale';
    else if ((found.alive & replaced) !== 0) this.violation ??= 'came back';
    else if (!isWithin(mustLive, found.alive)) this.violation ??= 'vanished';
    this.#returnedByReads |= found.alive;
  }

  /** Restarts a node, which loses its in-memory state. */
  restart(index: number): void {
    const node = this.#node(index);
    node.requests.clear();
    node.heard.fill(EMPTY_HEARTBEAT);
    node.handedOverBy = 0;
    node.handOvers.length = 0;
    node.purge = undefined;
  }

  /** Times out all pending requests of a node. */
  timeOut(index: number): void {
    this.#node(index).requests.clear();
  }

  // Repair and purging

  /** An ordinary anti-entropy comparison, which brings two replicas in sync. */
  compare(one: number, other: number): void {
    const [a, b] = [this.#node(one), this.#node(other)];
    if (a.topology.epoch !== b.topology.epoch) return;
    if ((a.topology.writers & a.bit) === 0 || (a.topology.writers & b.bit) === 0) return;
    if (((a.topology.lost & a.bit) | (a.topology.lost & b.bit)) !== 0) return;
    if (a.copy === undefined && b.copy === undefined) return;
    const found = a.content;
    a.store(b.content);
    b.store(found);
  }

  get isPurging(): boolean {
    return this.#purge !== undefined;
  }

  beginPurge(leader: number): void {
    const node = this.#node(leader);
    const primaries = node.topology.readers;
    if (!isResting(node, primaries) || (primaries & node.topology.lost) !== 0) return;
    this.#purge = { primaries, covered: 0, found: EMPTY_COPY, step: 'open', done: 0 };
  }

  /** A primary performs its part of the current step of the purge. */
  continuePurge(index: number): void {
    const purge = this.#purge;
    const node = this.#node(index);
    if (purge === undefined || (purge.primaries & ~purge.done & node.bit) === 0) return;
    if (purge.step === 'open') {
      if (!isResting(node, purge.primaries)) return;
      node.purge = purge;
      purge.covered |= node.named | node.watermark;
    } else if (
      node.purge !== purge &&
      (purge.step === 'raise' || this.#isRuleEnabled('purge at rest'))
    ) {
      this.#purge = undefined;
      return;
    } else if (purge.step === 'list') purge.found = merged(purge.found, node.content);
    else if (purge.step === 'sync') node.store(purge.found);
    else this.#raise(node, purge);
    purge.done |= node.bit;
    if (purge.done !== purge.primaries) return;
    if (purge.step === 'sync') this.#coverFormerReplicas(purge);
    if (purge.step === 'raise') this.#purge = undefined;
    purge.step = NEXT_STEP[purge.step];
    purge.done = 0;
  }

  /** Extends the purge's watermark to the writes of former replicas of the slot. */
  #coverFormerReplicas(purge: Purge): void {
    for (const { bit, named } of this.nodes) {
      if ((purge.primaries & bit) === 0) purge.covered |= named;
    }
  }

  #raise(node: ModelNode, { covered }: Purge): void {
    node.purge = undefined;
    node.watermark |= covered;
    const { copy } = node;
    if (copy === undefined || (copy.alive & ~this.#deletes) !== 0) return;
    if (isWithin(copy.known, node.watermark)) node.copy = undefined;
  }

  // Final checks

  /**
   * Delivers all messages, makes every node adopt the latest epoch, and checks that no write is
   * lost and that only replicas keep a copy.
   */
  settle(): void {
    const { latest, nodes } = this;
    for (const { index } of nodes) {
      this.timeOut(index);
      this.adoptTopology(index, latest);
    }
    for (const { index } of nodes) this.heartbeat(index, -1);
    const successor = nodes.findIndex(({ bit }) => (latest.readers & ~latest.lost & bit) !== 0);
    for (const { index } of nodes) this.drop(index, successor);
    for (const message of [...this.messages]) this.deliver(message);
    const isLeft = nodes.some(({ bit, copy }) => {
      return ((latest.writers | latest.lost) & bit) === 0 && copy !== undefined;
    });
    if (isLeft) this.violation ??= 'left behind';
    const kept = nodes.filter(({ bit }) => (latest.writers & bit) !== 0);
    const all = kept.map(({ content }) => content).reduce(merged);
    const mustLive =
      (this.#returnedByReads | this.#acknowledged) & ~this.#deletes & ~this.#replaced;
    if (!isWithin(mustLive, all.alive)) this.violation ??= 'shown and gone';
  }

  #isRuleEnabled(rule: Rule): boolean {
    return this.#disabledRule !== rule;
  }

  #node(index: number): ModelNode {
    const node = this.nodes[index];
    assert(node !== undefined, 'the node exists');
    return node;
  }
}

function sizeOfQuorum(most: Quorums['read'], list: NodeSet): number {
  return most === 'majority' ? (sizeOf(list) >> 1) + 1 : Math.min(most, sizeOf(list));
}

/** Returns the members that are lost or marked as down. */
function absentIn({ away = 0, lost }: SlotTopology): NodeSet {
  return away | lost;
}

function isCoordinator({ topology, bit }: ModelNode): boolean {
  return (topology.readers & bit) !== 0;
}

function isResting({ topology }: ModelNode, list: NodeSet): boolean {
  return topology.stage !== FILLING && topology.stage !== SWITCHING && topology.readers === list;
}
