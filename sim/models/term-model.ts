// A model of one key in a linearizable keyspace: terms and leaders as in
// src/replication/leader/, and beside them all that copies objects behind their back
// (anti-entropy, hints, read repair), purging, lost disks, and replicas that change. Each method is
// one event; term-schedules.ts decides what happens when. Any rule can be left out, to see that it
// is needed.
//
// Sets of writes and of nodes are bits of a number, so a run takes a fraction of a millisecond.

import type { Operation } from './linear-history.ts';

export type TermRule =
  /** Who has promised a term keeps no write of an earlier one. */
  | 'promise'
  /** What was written before a reign is learned from nodes that have promised its term. */
  | 'learned from promisers'
  /** In a reign that is not settled, a key is written anew before it is read. */
  | 'renew'
  /** A read asks whether the term still holds. */
  | 'confirm'
  /** A node without its disk has no vote before it was rebuilt. */
  | 'rebuilt';

type NodeSet = number;
type WriteSet = number;

/** Ordered by term, then by the number of the write in it. */
interface Copy {
  readonly term: number;
  readonly place: number;
  /** The write that made it; 0: the key was never written. */
  readonly write: WriteSet;
  /** All writes that this copy covers. */
  readonly known: WriteSet;
  /** Undefined: deleted. */
  readonly value: number | undefined;
}

const NEVER: Copy = { term: 0, place: 0, write: 0, known: 0, value: undefined };

interface Reign {
  readonly term: number;
  readonly step: Step;
  /** How many writes it has named. */
  places: number;
  /** All holders had the same copy when it began. */
  isSettled: boolean;
  /** The last write that has no outcome yet. */
  pending: Commit | undefined;
}

/** How the slot is placed. Each step differs from the one before in one stage. */
export interface Step {
  readonly number: number;
  /** They lead, and answer reads. */
  readonly readers: NodeSet;
  /** The other side of a slot that moves; 0 if it does not. */
  readonly others: NodeSet;
  readonly isFilling: boolean;
}

class TermNode {
  readonly index: number;
  readonly bit: NodeSet;
  step: Step;
  promised = 0;
  copy: Copy = NEVER;
  /** Purge watermark: these writes it has, or they are obsolete. */
  watermark: WriteSet = 0;
  /** All writes that it has named since it has its disk. */
  named: WriteSet = 0;
  reign: Reign | undefined;
  /** The others with which it still has to be compared since it lost its disk, or got the slot. */
  lacks: NodeSet = 0;
  /** Requests that were open when that began. */
  before: readonly Request[] = [];
  /** The old holders from which it has taken the slot over, while it is filling. */
  handedOverBy: NodeSet = 0;
  readonly requests = new Set<Request>();

  constructor(index: number, step: Step) {
    this.index = index;
    this.bit = 1 << index;
    this.step = step;
  }

  get content(): Copy {
    return this.copy === NEVER ? { ...NEVER, known: this.watermark } : this.copy;
  }

  merge(copy: Copy): void {
    const merged = newer(this.content, copy);
    const isNothing = merged.write === 0 && (merged.known & ~this.watermark) === 0;
    this.copy = isNothing ? NEVER : merged;
  }
}

/** As mergeObjects() and keepLatest(). */
function newer(one: Copy, other: Copy): Copy {
  const known = one.known | other.known;
  if (one.write === other.write) return { ...one, known };
  const isOneGone = one.write === 0 || (other.known & one.write) !== 0;
  const isOtherGone = other.write === 0 || (one.known & other.write) !== 0;
  if (isOneGone && isOtherGone) return { ...NEVER, known };
  if (isOneGone) return { ...other, known };
  if (isOtherGone) return { ...one, known };
  const isLater = one.term - other.term || one.place - other.place;
  return { ...(isLater > 0 ? one : other), known };
}

/** One request of a client, run by the node that it takes for the leader. */
interface Request {
  readonly node: TermNode;
  readonly operation: Operation;
  readonly step: Step;
  /** Whether a write was sent: then only an answer tells whether it was done. */
  wasSent: boolean;
}

/** A write on its way to the others. */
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

/** A set of writes has so many members at most. */
export const WRITES_MAX = 30;

export class TermModel {
  readonly nodes: readonly TermNode[];
  readonly steps: readonly Step[];
  readonly messages: Message[] = [];
  readonly operations: Operation[] = [];
  /** Whether a reign begins with a majority, without waiting for the others. */
  isHurried = false;
  /** Number of the latest step that was decided. */
  latest = 0;
  /** How often something happened that a schedule may want to know. */
  readonly counters = { reigns: 0, settled: 0, erased: 0 };
  #writes = 0;
  #clock = 0;
  #round: PurgeRound | undefined;
  readonly #without: TermRule | undefined;

  constructor(nodes: number, steps: readonly Step[], without?: TermRule) {
    this.steps = steps;
    const [first] = steps as readonly [Step];
    this.nodes = Array.from({ length: nodes }, (_, index) => new TermNode(index, first));
    this.#without = without;
  }

  get isFull(): boolean {
    return this.#writes >= WRITES_MAX - 4;
  }

  #keeps(rule: TermRule): boolean {
    return this.#without !== rule;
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

  /** The time limit of the requests of a node, or the end of its process. */
  giveUp(index: number, isCrash: boolean): void {
    const node = this.nodes[index] as TermNode;
    for (const request of [...node.requests]) {
      this.#end(request, request.wasSent ? 'unknown' : 'failed');
    }
    const { reign } = node;
    const isUnknown = reign?.pending !== undefined;
    if (isUnknown) this.#decide(node, reign, reign.pending as Commit, false);
    if (isCrash) node.reign = undefined;
  }

  #run(request: Request, tries: number): void {
    const { node, step } = request;
    if (!node.requests.has(request)) return;
    const isReader = (step.readers & node.bit) !== 0 && node.step === step;
    if (tries === 0 || this.isFull || !isReader || !this.#isWhole(node)) {
      this.#end(request, 'failed');
      return;
    }
    const again = () => this.#run(request, tries - 1);
    const { reign } = node;
    if (reign === undefined || reign.step !== node.step) {
      this.#claim(node, (isDone) => (isDone ? this.#run(request, tries) : again()));
    } else if (request.operation.kind === 'read') {
      this.#read(request, reign, again);
    } else if (reign.isSettled || node.content.term === reign.term) {
      this.#write(request, reign);
    } else {
      // What another node wrote before this reign may be missing here.
      this.#learn(node, reign, () => {
        if (node.reign === reign) this.#write(request, reign);
        else again();
      });
    }
  }

  #read(request: Request, reign: Reign, again: () => void): void {
    const { node } = request;
    const { content } = node;
    const { pending } = reign;
    const answer = () => this.#end(request, 'ok', content.value);
    const answerIfStill = () => {
      if (this.#keeps('confirm')) this.#confirm(node, reign, (is) => (is ? answer() : again()));
      else answer();
    };
    if (pending !== undefined) {
      pending.waiting.push((isDone) => (isDone ? answerIfStill() : again()));
      return;
    }
    const isKnown = reign.isSettled || content.term === reign.term;
    if (isKnown || !this.#keeps('renew')) {
      answerIfStill();
      return;
    }
    this.#learn(node, reign, () => {
      if (node.reign !== reign) return again();
      const { value } = node.content;
      this.#commit(node, reign, value, (isDone) => {
        if (isDone) this.#end(request, 'ok', value);
        else again();
      });
    });
  }

  #write(request: Request, reign: Reign): void {
    const { node, operation } = request;
    // The client may have been told that nothing was written.
    if (!node.requests.has(request)) return;
    const before = node.content.value;
    const value = operation.kind === 'delete' ? undefined : operation.id;
    request.wasSent = true;
    this.#commit(node, reign, value, (isDone) => {
      this.#end(request, isDone ? 'ok' : 'unknown', before);
    });
  }

  /** Names a write, keeps it here, and sends it to all others. */
  #commit(
    node: TermNode,
    reign: Reign,
    value: number | undefined,
    done: (isDone: boolean) => void,
  ): void {
    const { content } = node;
    const isOver = node.promised > reign.term || content.term > reign.term;
    if (isOver || node.reign !== reign || this.#writes >= WRITES_MAX) {
      if (isOver) node.reign = undefined;
      done(false);
      return;
    }
    const write = 1 << this.#writes++;
    reign.places += 1;
    const known = content.known | write;
    const copy = { term: reign.term, place: reign.places, write, known, value };
    node.named |= write;
    node.copy = copy;
    const commit: Commit = { copy, acks: node.bit, outcome: 'open', waiting: [done] };
    reign.pending = commit;
    const { step } = reign;
    this.#ask(node, step.readers | step.others, (other) => {
      const answer = this.#keep(other, reign, copy);
      return () => {
        if (answer === 'outbid' && node.reign === reign) node.reign = undefined;
        if (commit.outcome !== 'open') return;
        if (answer === 'kept') commit.acks |= other.bit;
        if (this.#isEnough(commit.acks, step, 'write')) this.#decide(node, reign, commit, true);
      };
    });
    if (this.#isEnough(commit.acks, step, 'write')) this.#decide(node, reign, commit, true);
  }

  #decide(node: TermNode, reign: Reign, commit: Commit, isDone: boolean): void {
    if (commit.outcome !== 'open') return;
    commit.outcome = isDone ? 'done' : 'unknown';
    if (reign.pending === commit) reign.pending = undefined;
    if (!isDone && node.reign === reign) node.reign = undefined;
    for (const wait of commit.waiting) wait(isDone);
  }

  #keep(node: TermNode, reign: Reign, copy: Copy): 'kept' | 'outbid' | 'not' {
    const isHolder = ((node.step.readers | node.step.others) & node.bit) !== 0;
    if (!isHolder) return 'not';
    if (node.promised > reign.term && this.#keeps('promise')) return 'outbid';
    node.promised = Math.max(node.promised, reign.term);
    node.merge(copy);
    if (node.content.term > reign.term && this.#keeps('promise')) return 'outbid';
    return this.#isWhole(node) || this.#isFilling(node) ? 'kept' : 'not';
  }

  /** Whether the node gets the slot at the moment: the old side answers for what was before. */
  #isFilling({ step, bit }: TermNode): boolean {
    return step.isFilling && (step.readers & bit) === 0;
  }

  /** Asks those who promise the term what they have of the key, until a majority has answered. */
  #learn(node: TermNode, reign: Reign, done: () => void): void {
    const { step, term } = reign;
    let heard = node.bit;
    let isOver = false;
    const conclude = () => {
      if (isOver || !this.#isEnough(heard, step, 'claim')) return;
      isOver = true;
      done();
    };
    this.#ask(node, this.#askedFor(step), (other) => {
      const { content } = other;
      const counts = other.promised <= term && this.#isWhole(other);
      if (counts && this.#keeps('learned from promisers')) other.promised = term;
      return () => {
        node.merge(content);
        if (counts) heard |= other.bit;
        conclude();
      };
    });
    conclude();
  }

  /** Whether the node has all that it ever confirmed. */
  #isWhole({ lacks }: TermNode): boolean {
    return lacks === 0 || !this.#keeps('rebuilt');
  }

  // Terms

  /** Asks for a term, and begins a reign when enough have promised it. */
  #claim(node: TermNode, done: (isDone: boolean) => void): void {
    const { step } = node;
    const term = node.promised + 1;
    node.promised = term;
    let promised = node.bit;
    let answered = node.bit;
    let same = node.bit;
    let isOver = false;
    const all = this.#askedFor(step);
    const conclude = () => {
      const isByAll = (answered & all) === all;
      if (isOver || !this.#isEnough(promised, step, 'claim')) return;
      if (!isByAll && !this.isHurried) return;
      isOver = true;
      if (node.promised !== term || node.step !== step) return done(false);
      const isSettled = isByAll && (same & all) === all;
      this.counters.reigns += 1;
      if (isSettled) this.counters.settled += 1;
      node.reign = { term, step, places: 0, isSettled, pending: undefined };
      done(true);
    };
    this.#ask(node, all, (other) => {
      if (other.promised >= term) {
        const { promised: higher } = other;
        return () => {
          if (isOver) return;
          isOver = true;
          node.promised = Math.max(node.promised, higher);
          done(false);
        };
      }
      other.promised = term;
      const { content } = other;
      const isWhole = this.#isWhole(other);
      return () => {
        answered |= other.bit;
        if (isWhole) promised |= other.bit;
        if (isSame(content, node.content)) same |= other.bit;
        conclude();
      };
    });
    conclude();
  }

  /** Asks whether the term still holds, and finds out whether all have the same copy by now. */
  #confirm(node: TermNode, reign: Reign, done: (isDone: boolean) => void): void {
    const { step, term } = reign;
    const all = this.#askedFor(step);
    let promised = node.promised === term ? node.bit : 0;
    let same = node.bit;
    let isOver = false;
    const conclude = () => {
      if ((same & all) === all && !reign.isSettled) {
        this.counters.settled += 1;
        reign.isSettled = true;
      }
      if (isOver || !this.#isEnough(promised, step, 'claim')) return;
      isOver = true;
      done(node.reign === reign);
    };
    this.#ask(node, all, (other) => {
      const isOutbid = other.promised > term;
      const counts = !isOutbid && this.#isWhole(other);
      if (counts) other.promised = term;
      const { content } = other;
      return () => {
        if (counts) promised |= other.bit;
        if (counts && isSame(content, node.content)) same |= other.bit;
        if (!isOutbid) return conclude();
        if (node.reign === reign) node.reign = undefined;
        if (!isOver) done(false);
        isOver = true;
      };
    });
    conclude();
  }

  /** While a slot is filling, no reign can begin without a majority of the old side. */
  #askedFor(step: Step): NodeSet {
    return step.isFilling ? step.readers : step.readers | step.others;
  }

  #isEnough(nodes: NodeSet, step: Step, purpose: 'write' | 'claim'): boolean {
    if (!isMajority(nodes, step.readers)) return false;
    const isOwn = purpose === 'claim' && step.isFilling;
    const needsOthers = step.others !== 0 && !isOwn;
    return !needsOthers || isMajority(nodes, step.others);
  }

  // What happens behind the back of reigns

  /** Anti-entropy, a hint or read repair: the copy arrives later, perhaps much later. */
  copy(from: number, to: number): void {
    const [giver, taker] = [this.nodes[from] as TermNode, this.nodes[to] as TermNode];
    const { copy } = giver;
    if (copy === NEVER) return;
    const deliver = () => {
      if (((taker.step.readers | taker.step.others) & taker.bit) !== 0) taker.merge(copy);
    };
    this.messages.push({ to, deliver });
  }

  loseDisk(index: number): void {
    const node = this.nodes[index] as TermNode;
    this.giveUp(index, true);
    const { step } = node;
    if (step.others !== 0 || this.nodes.some(({ lacks }) => lacks !== 0)) return;
    this.#rebuild(node, step);
    node.named = 0;
  }

  #rebuild(node: TermNode, { readers, others }: Step): void {
    node.promised = 0;
    node.copy = NEVER;
    node.watermark = 0;
    node.lacks = (readers | others) & ~node.bit;
    node.before = this.nodes.flatMap(({ requests }) => [...requests]);
  }

  /** Two nodes are compared, and each gets what the other has. */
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
    if (node.lacks !== 0 && isLate) {
      node.promised = Math.max(node.promised, other.promised);
      node.lacks &= ~other.bit;
    }
    const isGiven = step.isFilling && (step.others & node.bit) !== 0;
    if (!isGiven || (step.readers & other.bit) === 0 || other.lacks !== 0) return;
    if (!this.#isTaken(step.number)) return;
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
      ...{ readers: step.readers, terms: [], covered: 0, found: NEVER },
      ...{ part: 'terms', done },
    };
  }

  continuePurge(index: number): void {
    const round = this.#round;
    const node = this.nodes[index] as TermNode;
    if (round === undefined || (round.readers & ~round.done & node.bit) === 0) return;
    const isAble = node.lacks === 0 && node.step.readers === round.readers;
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
    const isOver = round.part === 'raise' || !areSame;
    if (isOver) this.#round = undefined;
    round.part = NEXT_PART[round.part];
    round.done = 0;
  }

  #raise(node: TermNode, { covered }: PurgeRound): void {
    node.watermark |= covered;
    const { copy } = node;
    if (copy === NEVER || copy.value !== undefined || (copy.known & ~node.watermark) !== 0) return;
    node.copy = NEVER;
    this.counters.erased += 1;
  }

  // Moves

  /** The next step of the slot, if it may be taken. */
  advance(): void {
    const step = this.steps[this.latest] as Step;
    if (this.latest + 1 === this.steps.length || !this.#isTaken(step.number)) return;
    const isHandedOver = this.nodes.every(({ bit, lacks, handedOverBy }) => {
      if ((step.others & bit) === 0) return true;
      return lacks === 0 && (step.readers & ~bit & ~handedOverBy) === 0;
    });
    if (step.isFilling && !isHandedOver) return;
    this.latest += 1;
  }

  /** Whether all nodes route by the step, and have ended what they began before. */
  #isTaken(number: number): boolean {
    return this.nodes.every(({ step, requests }) => {
      if (step.number < number) return false;
      return [...requests].every((request) => request.step.number >= number);
    });
  }

  /** A node hears of the next step. */
  take(index: number): void {
    const node = this.nodes[index] as TermNode;
    if (node.step.number >= this.latest) return;
    const before = node.step;
    const step = this.steps[node.step.number + 1] as Step;
    node.step = step;
    node.handedOverBy = 0;
    const [was, is] = [before.readers | before.others, step.readers | step.others];
    if ((is & ~was & node.bit) !== 0) this.#rebuild(node, step);
    node.lacks &= is;
  }

  /** A node forgets the slot that it has given up. */
  drop(index: number): void {
    const node = this.nodes[index] as TermNode;
    const { step } = node;
    if (((step.readers | step.others) & node.bit) !== 0 || !this.#isTaken(step.number)) return;
    node.copy = NEVER;
    node.watermark = 0;
    node.promised = 0;
  }

  /** `hear` runs at the other node, and what it returns at this one. */
  #ask(node: TermNode, others: NodeSet, hear: (other: TermNode) => () => void): void {
    for (const other of this.nodes) {
      if ((others & ~node.bit & other.bit) === 0) continue;
      const deliver = () => this.messages.push({ to: node.index, deliver: hear(other) });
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
