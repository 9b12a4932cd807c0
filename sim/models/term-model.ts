// A model of one key in a linearizable keyspace. It covers terms and leaders as in
// src/replication/leader/, together with everything that copies objects without the leader
// (anti-entropy, hints, read repair), purging, lost disks and replica changes. Each method is one
// event; term-schedules.ts decides the order. Any rule can be disabled to show that it is needed.
//
// Sets of writes and sets of nodes are bit masks, so a run takes a fraction of a millisecond.

import type { Operation } from './linear-history.ts';

export type TermRule =
  /** A node that has promised a term rejects writes from earlier terms. */
  | 'promise'
  /** A leader learns earlier writes only from nodes that have promised its term. */
  | 'learned from promisers'
  /** Until a leadership is settled, the leader rewrites a key before reading it. */
  | 'renew'
  /** A read confirms that the leader's term is still current. */
  | 'confirm'
  /** A node that lost its disk does not vote until it has been rebuilt. */
  | 'rebuilt';

type NodeSet = number;
type WriteSet = number;

/**
 * A version of the key. Versions are ordered by term, then by the write's sequence number within
 * the term.
 */
interface Copy {
  readonly term: number;
  readonly place: number;
  /** The write that created this copy, or 0 if the key was never written. */
  readonly write: WriteSet;
  /** All writes that this copy covers. */
  readonly known: WriteSet;
  /** The value, or undefined if the key is deleted. */
  readonly value: number | undefined;
}

const UNWRITTEN_COPY: Copy = { term: 0, place: 0, write: 0, known: 0, value: undefined };

interface Leadership {
  readonly term: number;
  readonly step: Step;
  /** Number of writes issued in this leadership. */
  places: number;
  /** Whether all replicas had the same copy when the leadership began. */
  isSettled: boolean;
  /** The most recent write, if its outcome is still pending. */
  pending: Commit | undefined;
}

/** The placement of the slot. Consecutive steps differ by one migration stage. */
export interface Step {
  readonly number: number;
  /** The nodes that may lead and that serve reads. */
  readonly readers: NodeSet;
  /** The other replica set of a migrating slot, or 0 if the slot is not migrating. */
  readonly others: NodeSet;
  readonly isFilling: boolean;
}

class TermNode {
  readonly index: number;
  readonly bit: NodeSet;
  step: Step;
  promised = 0;
  copy: Copy = UNWRITTEN_COPY;
  /** The purge watermark: each of these writes is present on the node or obsolete. */
  watermark: WriteSet = 0;
  /** All writes that the node has issued with its current disk. */
  named: WriteSet = 0;
  leadership: Leadership | undefined;
  /**
   * The peers with which the node must still be compared after losing its disk or receiving the
   * slot.
   */
  unsyncedPeers: NodeSet = 0;
  /** The requests that were in flight when the rebuild began. */
  before: readonly Request[] = [];
  /** The old replicas that have handed the slot over to this node during the filling stage. */
  handedOverBy: NodeSet = 0;
  readonly requests = new Set<Request>();

  constructor(index: number, step: Step) {
    this.index = index;
    this.bit = 1 << index;
    this.step = step;
  }

  get content(): Copy {
    return this.copy === UNWRITTEN_COPY ? { ...UNWRITTEN_COPY, known: this.watermark } : this.copy;
  }

  merge(copy: Copy): void {
    const merged = newer(this.content, copy);
    const isNothing = merged.write === 0 && (merged.known & ~this.watermark) === 0;
    this.copy = isNothing ? UNWRITTEN_COPY : merged;
  }
}

/** Merges two copies in the same way as mergeObjects() and keepLatest(). */
function newer(one: Copy, other: Copy): Copy {
  const known = one.known | other.known;
  if (one.write === other.write) return { ...one, known };
  const isOneGone = one.write === 0 || (other.known & one.write) !== 0;
  const isOtherGone = other.write === 0 || (one.known & other.write) !== 0;
  if (isOneGone && isOtherGone) return { ...UNWRITTEN_COPY, known };
  if (isOneGone) return { ...other, known };
  if (isOtherGone) return { ...one, known };
  const isLater = one.term - other.term || one.place - other.place;
  return { ...(isLater > 0 ? one : other), known };
}

/** A client request, run by the node that the client believes to be the leader. */
interface Request {
  readonly node: TermNode;
  readonly operation: Operation;
  readonly step: Step;
  /** Whether a write was sent to replicas. If so, the outcome is unknown until they respond. */
  wasSent: boolean;
}

/** A write that is being replicated. */
interface Commit {
  readonly copy: Copy;
  acks: NodeSet;
  outcome: 'open' | 'done' | 'unknown';
  readonly waiting: ((isDone: boolean) => void)[];
}

export interface Message {
  readonly to: number;
  readonly deliver: () => void;
}

interface PurgeRound {
  readonly readers: NodeSet;
  readonly terms: number[];
  covered: WriteSet;
  found: Copy;
  part: 'terms' | 'open' | 'terms again' | 'list' | 'sync' | 'raise';
  done: NodeSet;
}

const NEXT_PART = {
  terms: 'open',
  open: 'terms again',
  'terms again': 'list',
  list: 'sync',
  sync: 'raise',
  raise: 'raise',
} as const;

/** Maximum number of writes that a `WriteSet` can hold. */
export const WRITES_MAX = 30;

export class TermModel {
  readonly nodes: readonly TermNode[];
  readonly steps: readonly Step[];
  readonly messages: Message[] = [];
  readonly operations: Operation[] = [];
  /**
   * Whether a leadership begins as soon as a majority has promised, without waiting for the other
   * nodes.
   */
  isHurried = false;
  /** Number of the latest step that was decided. */
  latest = 0;
  /** Event counts that a schedule may inspect. */
  readonly counters = { leaderships: 0, settled: 0, erased: 0 };
  #writes = 0;
  #clock = 0;
  #round: PurgeRound | undefined;
  readonly #disabledRule: TermRule | undefined;

  constructor(nodes: number, steps: readonly Step[], without?: TermRule) {
    this.steps = steps;
    const [first] = steps as readonly [Step];
    this.nodes = Array.from({ length: nodes }, (_, index) => new TermNode(index, first));
    this.#disabledRule = without;
  }

  get isFull(): boolean {
    return this.#writes >= WRITES_MAX - 4;
  }

  #isRuleEnabled(rule: TermRule): boolean {
    return this.#disabledRule !== rule;
  }

  // Requests

  begin(index: number, kind: Operation['kind']): void {
    const node = this.nodes[index] as TermNode;
    const operation: Operation = {
      ...{ kind, id: this.operations.length + 1, begun: ++this.#clock },
      ...{ ended: Number.POSITIVE_INFINITY, outcome: 'open', found: undefined },
    };
    this.operations.push(operation);
    const request = { node, operation, step: node.step, wasSent: false };
    node.requests.add(request);
    this.#run(request, 3);
  }

  #end(request: Request, outcome: 'ok' | 'failed' | 'unknown', found?: number): void {
    const { node, operation } = request;
    if (!node.requests.delete(request)) return;
    operation.outcome = outcome;
    operation.found = found;
    if (outcome === 'ok') operation.ended = ++this.#clock;
  }

  /** Times out the pending requests of a node, or crashes the node. */
  giveUp(index: number, isCrash: boolean): void {
    const node = this.nodes[index] as TermNode;
    for (const request of [...node.requests]) {
      this.#end(request, request.wasSent ? 'unknown' : 'failed');
    }
    const { leadership } = node;
    const isUnknown = leadership?.pending !== undefined;
    if (isUnknown) this.#decide(node, leadership, leadership.pending as Commit, false);
    if (isCrash) node.leadership = undefined;
  }

  #run(request: Request, tries: number): void {
    const { node, step } = request;
    if (!node.requests.has(request)) return;
    const isReader = (step.readers & node.bit) !== 0 && node.step === step;
    if (tries === 0 || this.isFull || !isReader || !this.#isComplete(node)) {
      this.#end(request, 'failed');
      return;
    }
    const again = () => this.#run(request, tries - 1);
    const { leadership } = node;
    if (leadership === undefined || leadership.step !== node.step) {
      this.#claim(node, (isDone) => (isDone ? this.#run(request, tries) : again()));
    } else if (request.operation.kind === 'read') {
      this.#read(request, leadership, again);
    } else if (leadership.isSettled || node.content.term === leadership.term) {
      this.#write(request, leadership);
    } else {
      // Read the key from the other replicas first, because writes of earlier leaders may be
      // missing on this node.
      this.#learn(node, leadership, () => {
        if (node.leadership === leadership) this.#write(request, leadership);
        else again();
      });
    }
  }

  #read(request: Request, leadership: Leadership, again: () => void): void {
    const { node } = request;
    const { content } = node;
    const { pending } = leadership;
    const respond = () => this.#end(request, 'ok', content.value);
    const answerIfStill = () => {
      if (this.#isRuleEnabled('confirm'))
        this.#confirm(node, leadership, (is) => (is ? respond() : again()));
      else respond();
    };
    if (pending !== undefined) {
      pending.waiting.push((isDone) => (isDone ? answerIfStill() : again()));
      return;
    }
    const isKnown = leadership.isSettled || content.term === leadership.term;
    if (isKnown || !this.#isRuleEnabled('renew')) {
      answerIfStill();
      return;
    }
    this.#learn(node, leadership, () => {
      if (node.leadership !== leadership) return again();
      const { value } = node.content;
      this.#commit(node, leadership, value, (isDone) => {
        if (isDone) this.#end(request, 'ok', value);
        else again();
      });
    });
  }

  #write(request: Request, leadership: Leadership): void {
    const { node, operation } = request;
    // Do not write if the request has ended, because the client may have been told that nothing was
    // written.
    if (!node.requests.has(request)) return;
    const before = node.content.value;
    const value = operation.kind === 'delete' ? undefined : operation.id;
    request.wasSent = true;
    this.#commit(node, leadership, value, (isDone) => {
      this.#end(request, isDone ? 'ok' : 'unknown', before);
    });
  }

  /** Issues a write, stores it locally and sends it to all other replicas. */
  #commit(
    node: TermNode,
    leadership: Leadership,
    value: number | undefined,
    done: (isDone: boolean) => void,
  ): void {
    const { content } = node;
    const isFinished = node.promised > leadership.term || content.term > leadership.term;
    if (isFinished || node.leadership !== leadership || this.#writes >= WRITES_MAX) {
      if (isFinished) node.leadership = undefined;
      done(false);
      return;
    }
    const write = 1 << this.#writes++;
    leadership.places += 1;
    const known = content.known | write;
    const copy = { term: leadership.term, place: leadership.places, write, known, value };
    node.named |= write;
    node.copy = copy;
    const commit: Commit = { copy, acks: node.bit, outcome: 'open', waiting: [done] };
    leadership.pending = commit;
    const { step } = leadership;
    this.#broadcast(node, step.readers | step.others, (other) => {
      const response = this.#keep(other, leadership, copy);
      return () => {
        if (response === 'outbid' && node.leadership === leadership) node.leadership = undefined;
        if (commit.outcome !== 'open') return;
        if (response === 'kept') commit.acks |= other.bit;
        if (this.#isQuorum(commit.acks, step, 'write'))
          this.#decide(node, leadership, commit, true);
      };
    });
    if (this.#isQuorum(commit.acks, step, 'write')) this.#decide(node, leadership, commit, true);
  }

  #decide(node: TermNode, leadership: Leadership, commit: Commit, isDone: boolean): void {
    if (commit.outcome !== 'open') return;
    commit.outcome = isDone ? 'done' : 'unknown';
    if (leadership.pending === commit) leadership.pending = undefined;
    if (!isDone && node.leadership === leadership) node.leadership = undefined;
    for (const wait of commit.waiting) wait(isDone);
  }

  #keep(node: TermNode, leadership: Leadership, copy: Copy): 'kept' | 'outbid' | 'not' {
    const isHolder = ((node.step.readers | node.step.others) & node.bit) !== 0;
    if (!isHolder) return 'not';
    if (node.promised > leadership.term && this.#isRuleEnabled('promise')) return 'outbid';
    node.promised = Math.max(node.promised, leadership.term);
    node.merge(copy);
    if (node.content.term > leadership.term && this.#isRuleEnabled('promise')) return 'outbid';
    return this.#isComplete(node) || this.#isFilling(node) ? 'kept' : 'not';
  }

  /**
   * Returns whether the node is currently receiving the slot. The old replicas are then responsible
   * for earlier writes.
   */
  #isFilling({ step, bit }: TermNode): boolean {
    return step.isFilling && (step.readers & bit) === 0;
  }

  /** Reads the key from the nodes that promise the term, until a majority has responded. */
  #learn(node: TermNode, leadership: Leadership, done: () => void): void {
    const { step, term } = leadership;
    let heard = node.bit;
    let isFinished = false;
    const conclude = () => {
      if (isFinished || !this.#isQuorum(heard, step, 'claim')) return;
      isFinished = true;
      done();
    };
    this.#broadcast(node, this.#votersOf(step), (other) => {
      const { content } = other;
      const counts = other.promised <= term && this.#isComplete(other);
      if (counts && this.#isRuleEnabled('learned from promisers')) other.promised = term;
      return () => {
        node.merge(content);
        if (counts) heard |= other.bit;
        conclude();
      };
    });
    conclude();
  }

  /** Returns whether the node has every write that it ever acknowledged. */
  #isComplete({ unsyncedPeers }: TermNode): boolean {
    return unsyncedPeers === 0 || !this.#isRuleEnabled('rebuilt');
  }

  // Terms

  /** Requests promises for a new term, and begins a leadership once a quorum has promised. */
  #claim(node: TermNode, done: (isDone: boolean) => void): void {
    const { step } = node;
    const term = node.promised + 1;
    node.promised = term;
    let promised = node.bit;
    let answered = node.bit;
    let same = node.bit;
    let isFinished = false;
    const all = this.#votersOf(step);
    const conclude = () => {
      const isByAll = (answered & all) === all;
      if (isFinished || !this.#isQuorum(promised, step, 'claim')) return;
      if (!isByAll && !this.isHurried) return;
      isFinished = true;
      if (node.promised !== term || node.step !== step) return done(false);
      const isSettled = isByAll && (same & all) === all;
      this.counters.leaderships += 1;
      if (isSettled) this.counters.settled += 1;
      node.leadership = { term, step, places: 0, isSettled, pending: undefined };
      done(true);
    };
    this.#broadcast(node, all, (other) => {
      if (other.promised >= term) {
        const { promised: higher } = other;
        return () => {
          if (isFinished) return;
          isFinished = true;
          node.promised = Math.max(node.promised, higher);
          done(false);
        };
      }
      other.promised = term;
      const { content } = other;
      const isWhole = this.#isComplete(other);
      return () => {
        answered |= other.bit;
        if (isWhole) promised |= other.bit;
        if (isSame(content, node.content)) same |= other.bit;
        conclude();
      };
    });
    conclude();
  }

  /**
   * Confirms that the term is still current, and marks the leadership as settled if all replicas
   * have the same copy.
   */
  #confirm(node: TermNode, leadership: Leadership, done: (isDone: boolean) => void): void {
    const { step, term } = leadership;
    const all = this.#votersOf(step);
    let promised = node.promised === term ? node.bit : 0;
    let same = node.bit;
    let isFinished = false;
    const conclude = () => {
      if ((same & all) === all && !leadership.isSettled) {
        this.counters.settled += 1;
        leadership.isSettled = true;
      }
      if (isFinished || !this.#isQuorum(promised, step, 'claim')) return;
      isFinished = true;
      done(node.leadership === leadership);
    };
    this.#broadcast(node, all, (other) => {
      const isOutbid = other.promised > term;
      const counts = !isOutbid && this.#isComplete(other);
      if (counts) other.promised = term;
      const { content } = other;
      return () => {
        if (counts) promised |= other.bit;
        if (counts && isSame(content, node.content)) same |= other.bit;
        if (!isOutbid) return conclude();
        if (node.leadership === leadership) node.leadership = undefined;
        if (!isFinished) done(false);
        isFinished = true;
      };
    });
    conclude();
  }

  /**
   * Returns the nodes from which a leader requests promises. During the filling stage the old
   * replicas suffice, because no leadership can begin without a majority of them.
   */
  #votersOf(step: Step): NodeSet {
    return step.isFilling ? step.readers : step.readers | step.others;
  }

  #isQuorum(nodes: NodeSet, step: Step, purpose: 'write' | 'claim'): boolean {
    if (!isMajority(nodes, step.readers)) return false;
    const isOwn = purpose === 'claim' && step.isFilling;
    const needsOthers = step.others !== 0 && !isOwn;
    return !needsOthers || isMajority(nodes, step.others);
  }

  // Events that bypass the leader

  /** Sends a copy by anti-entropy, a hint or read repair. The copy may arrive much later. */
  copy(from: number, to: number): void {
    const [source, receiver] = [this.nodes[from] as TermNode, this.nodes[to] as TermNode];
    const { copy } = source;
    if (copy === UNWRITTEN_COPY) return;
    const deliver = () => {
      if (((receiver.step.readers | receiver.step.others) & receiver.bit) !== 0)
        receiver.merge(copy);
    };
    this.messages.push({ to, deliver });
  }

  loseDisk(index: number): void {
    const node = this.nodes[index] as TermNode;
    this.giveUp(index, true);
    const { step } = node;
    if (step.others !== 0 || this.nodes.some(({ unsyncedPeers }) => unsyncedPeers !== 0)) return;
    this.#rebuild(node, step);
    node.named = 0;
  }

  #rebuild(node: TermNode, { readers, others }: Step): void {
    node.promised = 0;
    node.copy = UNWRITTEN_COPY;
    node.watermark = 0;
    node.unsyncedPeers = (readers | others) & ~node.bit;
    node.before = this.nodes.flatMap(({ requests }) => [...requests]);
  }

  /** Compares two nodes and brings them in sync. */
  compare(index: number, otherIndex: number): void {
    const node = this.nodes[index] as TermNode;
    const other = this.nodes[otherIndex] as TermNode;
    const { step } = node;
    const holders = step.readers | step.others;
    if (step !== other.step || (holders & node.bit) === 0 || (holders & other.bit) === 0) return;
    const isLate = node.before.every((request) => !request.node.requests.has(request));
    const [ours, theirs] = [node.content, other.content];
    if (theirs.write !== 0) node.merge(theirs);
    if (ours.write !== 0) other.merge(ours);
    if (node.unsyncedPeers !== 0 && isLate) {
      node.promised = Math.max(node.promised, other.promised);
      node.unsyncedPeers &= ~other.bit;
    }
    const isGiven = step.isFilling && (step.others & node.bit) !== 0;
    if (!isGiven || (step.readers & other.bit) === 0 || other.unsyncedPeers !== 0) return;
    if (!this.#isAdopted(step.number)) return;
    node.watermark |= other.watermark;
    node.handedOverBy |= other.bit;
  }

  get isPurging(): boolean {
    return this.#round !== undefined;
  }

  beginPurge(): void {
    const step = this.steps[this.latest] as Step;
    if (step.others !== 0) return;
    const done = 0;
    this.#round = {
      ...{ readers: step.readers, terms: [], covered: 0, found: UNWRITTEN_COPY },
      ...{ part: 'terms', done },
    };
  }

  continuePurge(index: number): void {
    const round = this.#round;
    const node = this.nodes[index] as TermNode;
    if (round === undefined || (round.readers & ~round.done & node.bit) === 0) return;
    const isAble = node.unsyncedPeers === 0 && node.step.readers === round.readers;
    if (!isAble || node.step.others !== 0) {
      this.#round = undefined;
      return;
    }
    if (round.part === 'terms' || round.part === 'terms again') round.terms.push(node.promised);
    else if (round.part === 'open') round.covered |= node.named | node.watermark;
    else if (round.part === 'list') round.found = newer(round.found, node.content);
    else if (round.part === 'sync') node.merge(round.found);
    else this.#raise(node, round);
    round.done |= node.bit;
    if (round.done !== round.readers) return;
    const areSame = round.terms.every((term) => term === round.terms[0]);
    const isFinished = round.part === 'raise' || !areSame;
    if (isFinished) this.#round = undefined;
    round.part = NEXT_PART[round.part];
    round.done = 0;
  }

  #raise(node: TermNode, { covered }: PurgeRound): void {
    node.watermark |= covered;
    const { copy } = node;
    if (copy === UNWRITTEN_COPY || copy.value !== undefined || (copy.known & ~node.watermark) !== 0)
      return;
    node.copy = UNWRITTEN_COPY;
    this.counters.erased += 1;
  }

  // Migrations

  /** Advances the migration by one step, if the preconditions hold. */
  advance(): void {
    const step = this.steps[this.latest] as Step;
    if (this.latest + 1 === this.steps.length || !this.#isAdopted(step.number)) return;
    const isHandedOver = this.nodes.every(({ bit, unsyncedPeers, handedOverBy }) => {
      if ((step.others & bit) === 0) return true;
      return unsyncedPeers === 0 && (step.readers & ~bit & ~handedOverBy) === 0;
    });
    if (step.isFilling && !isHandedOver) return;
    this.latest += 1;
  }

  /**
   * Returns whether all nodes route by the step and have finished their requests from earlier
   * steps.
   */
  #isAdopted(number: number): boolean {
    return this.nodes.every(({ step, requests }) => {
      if (step.number < number) return false;
      return [...requests].every((request) => request.step.number >= number);
    });
  }

  /** A node learns of the next step and adopts it. */
  adoptNextStep(index: number): void {
    const node = this.nodes[index] as TermNode;
    if (node.step.number >= this.latest) return;
    const before = node.step;
    const step = this.steps[node.step.number + 1] as Step;
    node.step = step;
    node.handedOverBy = 0;
    const [was, is] = [before.readers | before.others, step.readers | step.others];
    if ((is & ~was & node.bit) !== 0) this.#rebuild(node, step);
    node.unsyncedPeers &= is;
  }

  /** A node drops the slot after it has stopped being a replica. */
  drop(index: number): void {
    const node = this.nodes[index] as TermNode;
    const { step } = node;
    if (((step.readers | step.others) & node.bit) !== 0 || !this.#isAdopted(step.number)) return;
    node.copy = UNWRITTEN_COPY;
    node.watermark = 0;
    node.promised = 0;
  }

  /**
   * Sends a request to `others`. `handle` runs on each receiver, and the function that it returns
   * runs on the sender.
   */
  #broadcast(node: TermNode, others: NodeSet, handle: (other: TermNode) => () => void): void {
    for (const other of this.nodes) {
      if ((others & ~node.bit & other.bit) === 0) continue;
      const deliver = () => this.messages.push({ to: node.index, deliver: handle(other) });
      this.messages.push({ to: other.index, deliver });
    }
  }
}

function isSame(one: Copy, other: Copy): boolean {
  return one.write === other.write && one.known === other.known;
}

function isMajority(nodes: NodeSet, of: NodeSet): boolean {
  return 2 * sizeOf(nodes & of) > sizeOf(of);
}

export function sizeOf(set: number): number {
  let size = 0;
  for (let rest = set; rest !== 0; rest &= rest - 1) size += 1;
  return size;
}
