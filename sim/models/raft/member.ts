// One member of the modelled group: the real Raft core, and in place of its driver a disk and a
// queue of chores. A member is plain data, and its reaction depends only on it and on the event.
//
// The disk has one write-ahead log, like the storage engine, so a crash keeps a prefix of the
// writes. Each entry writes an object of its own, which is named by the position of the entry.

import type { KeyspaceNumber } from '../../../src/base/ids.ts';
import type { LogEntry } from '../../../src/dynamo/protocol/messages/log-messages.ts';
import { hasUnsentMessages, mayExecute } from '../../../src/log/raft/leader.ts';
import { EMPTY_LOG, entriesAfter, type LogState, lastOf } from '../../../src/log/raft/log-state.ts';
import { mayOffer } from '../../../src/log/raft/offer.ts';
import { createRaft, isTransient, paceOf, type step } from '../../../src/log/raft/raft.ts';
import type {
  Action,
  Backlog,
  Input,
  Raft,
  Reply,
  Report,
  Send,
  Synced,
  View,
} from '../../../src/log/raft/state.ts';
import { reportOf } from '../../../src/log/raft/trust.ts';
import { markedEntriesOf } from '../../../src/log/raft/visibility.ts';

/** What does not change during a schedule. */
export interface Setup {
  /** The code under test, or a canary. */
  readonly step: typeof step;
  readonly members: readonly number[];
  /** The chores that a member does at once, so that no other event comes in between. */
  readonly immediate: readonly Chore[];
  /** Whether each proposed entry fills a request, so that a backlog takes several requests. */
  readonly hasLargeEntries: boolean;
  /** Whether a leader keeps its settled entries for followers, which otherwise skip them. */
  readonly retainsEntries: boolean;
  /** Whether a leader always holds a commit back for the next entry. */
  readonly expectsEntries: boolean;
  /** A canary: the holder of a lease catches up before the grantors have applied their entries. */
  readonly grantsAtOnce?: boolean | undefined;
}

export interface Disk {
  readonly log: LogState;
  /** The positions of the applied entries, in ascending order. */
  readonly objects: readonly number[];
  /** Whether the member has yet to adopt the reports of all other members. */
  readonly isRecovering: boolean;
  /** Whether the member has yet to copy their objects. Until then it is in no read quorum. */
  readonly isRebuilding: boolean;
}

export interface Member extends Pick<Setup, 'expectsEntries'> {
  raft: Raft;
  /** Number of restarts. A response reaches only the process that has asked. */
  run: number;
  durable: Disk;
  /** The disk with all writes, durable or not. */
  written: Disk;
  /** What waits for a sync, each with the writes that precede it. */
  syncs: readonly { readonly disk: Disk; readonly waiter: Synced | Reported }[];
  /** The entries of the unanswered `apply` action. */
  applying: readonly LogEntry[];
  retained: Backlog | undefined;
  /** The members that the failure detector takes for down, rightly or not. */
  suspects: readonly number[];
  /** Whether a plain write makes the copies fail the check of the next offer. */
  hasDiverged: boolean;
  /** The member's running grant, and the entries that it had marked when it granted (lease.ts). */
  grant: { readonly holder: number; readonly awaited: readonly number[] } | undefined;
  /** Whether the member answers reads alone. */
  isHolding: boolean;
  /** The state to which the disk is rolled back. */
  snapshot: Disk;
  /** The disks that were lost or rolled back. Only the oracles read them. */
  formerDisks: readonly Disk[];
}

/** `run` is that of the process that has asked. */
interface Envelope {
  readonly from: number;
  readonly to: number;
  readonly run: number;
}
export type Requested = Envelope & { readonly kind: 'request'; readonly sent: Send };
type Responded = Envelope & {
  readonly kind: 'response';
  readonly sent: Send;
  readonly reply: Reply | undefined;
};
type Reported = Envelope & { readonly kind: 'report'; readonly report: Report };
type Nominated = Envelope & { readonly kind: 'nomination'; readonly term: number };
export type Message = Requested | Responded | Reported | Nominated;

/** The work that a member does sooner or later without any stimulus. */
export const CHORES = ['flush', 'apply', 'sync', 'release'] as const;
export type Chore = (typeof CHORES)[number];

/** The events that need no argument. */
export const PLAIN_KINDS = [
  ...CHORES,
  ...(['apply-one', 'fail-apply', 'sync-one', 'propose', 'tick', 'trim', 'timeout'] as const),
  ...(['offer', 'diverge'] as const),
  ...(['announce', 'resign', 'crash', 'snapshot', 'lose-disk', 'roll-back'] as const),
] as const;
export type PlainKind = (typeof PLAIN_KINDS)[number];

export type Stimulus =
  | { readonly kind: PlainKind }
  | Message
  | { readonly kind: 'campaign'; readonly termMin: number }
  | Extract<Input, { kind: 'transfer' }>
  /** The failure detector changes its opinion of the other member. */
  | { readonly kind: 'suspect'; readonly other: number }
  /** An untrusted member asks for a report. */
  | { readonly kind: 'ask'; readonly from: number; readonly run: number }
  | { readonly kind: 'rebuild' | 'acquire'; readonly objects: readonly number[] }
  | { readonly kind: 'grant'; readonly holder: number }
  | { readonly kind: 'end-lease' | 'end-grant' };

/** What a member has decided. The oracles judge it (history.ts). */
export type Decision =
  | { readonly kind: 'append'; readonly position: number; readonly previous: number }
  | { readonly kind: 'offer'; readonly position: number; readonly previous: number }
  /** The offered entry has passed the check of a trusted member. */
  | { readonly kind: 'check'; readonly position: number; readonly member: number }
  | { readonly kind: 'commit'; readonly position: number; readonly term: number }
  | { readonly kind: 'acknowledge' | 'settle'; readonly position: number };

export interface Reaction {
  readonly member: Member;
  readonly messages: Message[];
  readonly decisions: Decision[];
}

const EMPTY_DISK: Disk = { log: EMPTY_LOG, objects: [], isRecovering: false, isRebuilding: false };
/** The correct core never has nearly this many chores in a row. */
const CHORES_MAX = 1_000;
const SMALL_ITEMS = Buffer.alloc(0);
const LARGE_ITEMS = Buffer.alloc(1024 * 1024);

/** The members of a new cluster cannot tell their empty disks from lost disks. */
export function createMember(setup: Setup, self: number, isNewCluster: boolean): Member {
  const disk = { ...EMPTY_DISK, isRecovering: isNewCluster };
  const { expectsEntries } = setup;
  const process = processOn(disk, setup, self);
  return {
    ...process,
    expectsEntries,
    hasDiverged: false,
    run: 0,
    snapshot: disk,
    formerDisks: [],
  };
}

function processOn(disk: Disk, { members }: Setup, self: number) {
  const unheard = disk.isRecovering ? members.filter((member) => member !== self) : [];
  const id = { keyspace: 0 as KeyspaceNumber, members };
  return {
    raft: createRaft({ id, self, log: disk.log, unheard }),
    durable: disk,
    written: disk,
    syncs: [],
    applying: [],
    retained: undefined,
    suspects: [],
    grant: undefined,
    isHolding: false,
  };
}

/**
 * The view has no leader to be loyal to, so that pre-votes prevent as few elections as possible.
 */
export function viewOf({ expectsEntries, grant, retained, suspects }: Member): View {
  return {
    isPresent: () => true,
    isAlive: (member) => !suspects.includes(member),
    rejectsWrites: () => false,
    expectsEntry: expectsEntries,
    leaseholder: grant?.holder,
    epoch: 0,
    fence: 0,
    mayLead: true,
    leader: undefined,
    isLoyal: false,
    retainedAfter: (position) => {
      if (retained === undefined) return undefined;
      const previous = Math.max(position, retained.previous);
      return { previous, entries: entriesAfter(retained.entries, previous) };
    },
  };
}

/** Returns the positions of the entries for which plain requests wait on the member. */
export function marksOf({ raft }: Member, process = raft): number[] {
  return markedEntriesOf(process).map(({ position }) => position);
}

/** Returns the fewest followers that must check an entry before the core lets it be offered. */
function findCheckers(member: Member): number[] | undefined {
  const { id, self } = member.raft;
  const followers = id.members.filter((each) => each !== self);
  for (let count = 0; count < followers.length - 1; count++) {
    const checkers = followers.slice(0, count);
    if (mayOffer(member.raft, viewOf(member), checkers)) return checkers;
  }
  return undefined;
}

/** Whether the event can happen to the member, and would change something. */
export function isPossible(member: Member, kind: PlainKind): boolean {
  const { applying, durable, raft, snapshot, syncs, written } = member;
  switch (kind) {
    case 'flush':
      return raft.leader !== undefined && hasUnsentMessages(raft, viewOf(member));
    case 'apply':
    case 'fail-apply':
      return applying.length > 0;
    case 'apply-one':
      return applying.length > 1;
    case 'sync':
      return syncs.length > 0 || written !== durable;
    case 'sync-one':
      return syncs.length > 0;
    case 'release':
      return raft.leader !== undefined && raft.leader.applied > raft.settled;
    case 'announce':
      return raft.leader !== undefined && raft.leader.announced < raft.committed;
    case 'propose':
      return mayExecute(raft) && raft.leader?.offered === undefined;
    case 'offer':
      return findCheckers(member) !== undefined;
    case 'diverge':
      return raft.leader === undefined && !member.hasDiverged;
    case 'tick':
      return paceOf(raft, viewOf(member)) !== undefined;
    case 'trim':
      return (raft.log.entries[0]?.position ?? Infinity) <= Math.min(raft.settled, raft.applied);
    case 'timeout':
      return raft.ballot !== undefined;
    case 'resign':
      return raft.ballot !== undefined || raft.leader !== undefined;
    case 'snapshot':
      return snapshot !== durable;
    case 'crash':
    case 'lose-disk':
    case 'roll-back':
      return true;
  }
}

/** Returns what the stimulus and the immediate chores make of the member, which is not changed. */
export function react(setup: Setup, before: Member, stimulus: Stimulus): Reaction {
  const driver = new Driver(setup, before);
  driver.handle(stimulus);
  for (let count = 0; ; count++) {
    const kind = setup.immediate.find((chore) => isPossible(driver.member, chore));
    if (kind === undefined) break;
    if (count === CHORES_MAX) throw new Error(`never idle: a member repeats "${kind}" without end`);
    driver.handle({ kind });
  }
  return { member: driver.member, messages: driver.messages, decisions: driver.decisions };
}

/** Returns the response that the sender of a request gets when the request fails or times out. */
export function responseTo({ from, run, sent, to }: Requested, reply?: Reply): Message {
  return { kind: 'response', from: to, to: from, run, sent, reply };
}

/** Feeds the core, and performs its actions on a copy of the member. */
class Driver {
  readonly member: Member;
  readonly messages: Message[] = [];
  readonly decisions: Decision[] = [];
  readonly #setup: Setup;

  constructor(setup: Setup, before: Member) {
    this.#setup = setup;
    this.member = { ...before };
  }

  handle(stimulus: Stimulus): unknown {
    const { member } = this;
    switch (stimulus.kind) {
      case 'request': {
        const { from, sent } = stimulus;
        const { request } = sent;
        const offered = request.kind === 'log-append' && request.check && request.entries[0];
        const isChecked = offered ? this.#check(offered) : false;
        return this.#step({ kind: 'request', from, request, ticket: stimulus, isChecked });
      }
      case 'response':
      case 'report':
      case 'campaign':
      case 'transfer':
        return this.#step(stimulus);
      case 'nomination':
        if (member.raft.ballot !== undefined || member.raft.leader !== undefined) return;
        return this.#step({ kind: 'campaign', termMin: 0, nominatedIn: stimulus.term });
      case 'announce':
      case 'flush':
      case 'trim':
      case 'timeout':
        return this.#step({ kind: stimulus.kind });
      case 'tick':
        return this.#step({ kind: 'tick', pace: 'slow' });
      case 'release':
        return this.#step({ kind: 'release', position: Infinity });
      case 'resign':
        return this.#step({ kind: 'resign', why: 'the schedule says so' });
      case 'propose': {
        const items = this.#setup.hasLargeEntries ? LARGE_ITEMS : SMALL_ITEMS;
        const entry = { position: lastOf(member.raft.log) + 1, epoch: 0, items };
        return this.#step({ kind: 'propose', entry });
      }
      case 'offer':
        return this.#offer();
      case 'diverge':
        member.hasDiverged = true;
        return;
      case 'apply':
        return this.#apply(member.applying);
      case 'apply-one':
        return this.#apply(member.applying.slice(0, 1));
      case 'fail-apply':
        return this.#apply([]);
      case 'sync':
        return this.#sync(member.written, member.syncs.length);
      case 'sync-one':
        return this.#sync(member.syncs[0]?.disk as Disk, 1);
      case 'suspect': {
        const suspects = new Set(member.suspects).symmetricDifference(new Set([stimulus.other]));
        member.suspects = [...suspects].sort();
        return;
      }
      case 'ask':
        return this.#report(stimulus.from, stimulus.run);
      case 'rebuild':
        return this.#write({ objects: this.#objectsWith(stimulus.objects), isRebuilding: false });
      case 'grant':
      case 'acquire':
      case 'end-lease':
      case 'end-grant':
        return this.#handleLease(stimulus);
      case 'snapshot':
        member.snapshot = member.durable;
        return;
      case 'crash':
        return this.#restart(member.durable);
      case 'lose-disk':
        return this.#replaceDisk({ ...EMPTY_DISK, isRecovering: true });
      case 'roll-back':
        // A peer reveals the rollback before the member handles any message, also after a crash.
        this.#replaceDisk(member.snapshot);
        this.#step({ kind: 'distrust' });
        member.durable = member.written;
        return;
    }
  }

  #handleLease(stimulus: Stimulus): void {
    const { member } = this;
    member.isHolding = stimulus.kind === 'acquire';
    if (stimulus.kind === 'acquire') this.#write({ objects: this.#objectsWith(stimulus.objects) });
    else if (stimulus.kind === 'grant') {
      const awaited = this.#setup.grantsAtOnce ? [] : marksOf(member);
      member.grant = { holder: stimulus.holder, awaited };
    } else if (stimulus.kind === 'end-grant') {
      member.grant = undefined;
      this.#step({ kind: 'tick', pace: 'fast' });
    }
  }

  #offer(): void {
    const { decisions, member } = this;
    const previous = lastOf(member.raft.log);
    const position = previous + 1;
    const entry = { position, epoch: 0, items: SMALL_ITEMS };
    const checkers = findCheckers(member) as number[];
    decisions.push({ kind: 'offer', position, previous });
    for (const checker of checkers) decisions.push({ kind: 'check', position, member: checker });
    member.hasDiverged = false;
    this.#check(entry);
    this.#step({ kind: 'offer', entry, checkers, check: { items: SMALL_ITEMS, expiresAt: 0 } });
  }

  /** A repeated offer may pass a check that it has failed, as when a key has been loaded since. */
  #check({ position }: LogEntry): boolean {
    const { hasDiverged, raft } = this.member;
    this.member.hasDiverged = false;
    if (hasDiverged) return false;
    if (raft.unheard.length === 0)
      this.decisions.push({ kind: 'check', position, member: raft.self });
    return true;
  }

  #step(input: Input): void {
    const { member } = this;
    const before = member.raft;
    const { actions, raft } = this.#setup.step(before, input, viewOf(member));
    if (
      isTransient(before, input) &&
      (raft.log !== before.log || !raft.leader !== !before.leader)
    ) {
      throw new Error(`not transient: the input "${input.kind}" has changed a log or a role`);
    }
    member.raft = raft;
    for (const action of actions) this.#perform(action);
    const isRecovering = raft.unheard.length > 0;
    if (isRecovering !== member.written.isRecovering) this.#write({ isRecovering });
    if (raft.leader === undefined) member.retained = undefined;
    else this.#noteDecisions(before, raft.leader.visible);
  }

  #perform(action: Action): void {
    const { member, messages } = this;
    const { raft, run, syncs, written } = member;
    if (action.kind === 'persist') this.#write({ log: action.log });
    else if (action.kind === 'apply') member.applying = action.entries;
    else if (action.kind === 'skipped') member.isHolding = false;
    else if (action.kind === 'sync') {
      member.syncs = [...syncs, { disk: written, waiter: action.input }];
    } else if (action.kind === 'send') {
      messages.push({ kind: 'request', from: raft.self, to: action.to, run, sent: action });
    } else if (action.kind === 'nominate') {
      messages.push({ kind: 'nomination', from: raft.self, to: action.to, run, term: action.term });
    } else if (action.kind === 'reply') {
      messages.push(responseTo(action.ticket as Requested, action.reply));
    }
  }

  #noteDecisions(before: Raft, visible: number): void {
    const { decisions, member } = this;
    const { committed, log, settled } = member.raft;
    let previous = lastOf(before.log);
    for (const entry of log.entries.filter(({ position }) => position > previous)) {
      if (entry.position !== before.leader?.offered?.position) {
        decisions.push({ kind: 'append', position: entry.position, previous });
      }
      previous = entry.position;
      if (!this.#setup.retainsEntries) continue;
      const kept = member.retained ?? { previous: before.log.base, entries: before.log.entries };
      member.retained = { ...kept, entries: [...kept.entries, entry] };
    }
    if (committed > before.committed) {
      decisions.push({ kind: 'commit', position: committed, term: log.term });
    }
    // The leader answers the clients of the entries that are visible.
    if (visible > (before.leader?.visible ?? before.settled)) {
      decisions.push({ kind: 'acknowledge', position: visible });
    }
    if (settled > before.settled) decisions.push({ kind: 'settle', position: settled });
  }

  #write(change: Partial<Disk>): void {
    this.member.written = { ...this.member.written, ...change };
  }

  #objectsWith(more: readonly number[]): number[] {
    return [...new Set([...this.member.written.objects, ...more])].sort((a, b) => a - b);
  }

  #apply(entries: readonly LogEntry[]): void {
    const positions = entries.map(({ position }) => position);
    this.member.applying = [];
    this.#write({ objects: this.#objectsWith(positions) });
    this.#step({ kind: 'applied', position: positions.at(-1) ?? 0 });
  }

  #sync(disk: Disk, count: number): void {
    const { member } = this;
    const done = member.syncs.slice(0, count);
    member.durable = disk;
    member.syncs = member.syncs.slice(count);
    for (const { waiter } of done) {
      if (waiter.kind === 'report') this.messages.push(waiter);
      else this.#step(waiter);
    }
  }

  /** Follows Recovery.report(): what is reported must be durable first. */
  #report(to: number, run: number): void {
    const { member } = this;
    this.#step({ kind: 'resync', member: to });
    const { log, self } = member.raft;
    const waiter = { kind: 'report', from: self, to, run, report: reportOf(log) } as const;
    member.syncs = [...member.syncs, { disk: member.written, waiter }];
  }

  #replaceDisk(disk: Disk): void {
    this.member.formerDisks = [...this.member.formerDisks, this.member.durable];
    this.#restart({ ...disk, isRebuilding: true });
  }

  /** The requests that the process has not answered fail. */
  #restart(disk: Disk): void {
    const { raft, run, syncs } = this.member;
    for (const each of [...raft.unanswered, ...syncs.map(({ waiter }) => waiter)]) {
      if ('ticket' in each) this.messages.push(responseTo(each.ticket as Requested));
    }
    Object.assign(this.member, processOn(disk, this.#setup, raft.self), { run: run + 1 });
  }
}
