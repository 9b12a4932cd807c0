// The leader in the model. It reads the key, checks it with a follower, and logs a derived write.
// Or it offers the write at once (src/log/raft/offer.ts), and runs again if a follower refuses.
// The next command may begin before that entry is committed. Elections are left to ../raft/.

import { hasExpired } from '../../../src/base/expiry.ts';
import { LOG } from '../../../src/dynamo/causality/position.ts';
import { EMPTY_OBJECT, newestLive, subsumes } from '../../../src/dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../src/dynamo/causality/stored-object.ts';
import type { WriteOrder } from '../../../src/dynamo/causality/successor.ts';
import { descends } from '../../../src/dynamo/causality/version-vector.ts';
import { judgeRun } from '../../../src/dynamo/objects/expiry-rules.ts';
import {
  type DecidedWrite,
  nextObject,
  replacement,
} from '../../../src/dynamo/objects/next-object.ts';
import { DEFAULT_KEYSPACE } from '../../../src/dynamo/protocol/keyspace.ts';
import type { KeyCommand, KeyReply } from '../../../test/support/key-races/key-history.ts';
import { type Cluster, send, type Task, waitUntil } from './cluster.ts';
import { expiryOf, type ModelNode, merge } from './node.ts';

/** What a command has read, and the time at which it runs. */
interface Run {
  readonly object: StoredObject;
  readonly runMs: number;
}

interface Outcome {
  readonly reply: KeyReply;
  readonly write?: DecidedWrite;
  readonly order?: WriteOrder;
}

export interface LeaderOptions {
  /** Whether the leader sends the check of a write together with its entry. */
  readonly offersEntries: boolean;
  /** Whether the leader, too, may apply an entry long after its commit. */
  readonly holdsCommits?: boolean | undefined;
}

export class ModelLeader {
  readonly #cluster: Cluster;
  readonly #node: ModelNode;
  /** The number of entries that each follower has confirmed. */
  readonly #matchedCounts = new Map<ModelNode, number>();
  readonly #offersEntries: boolean;
  readonly #holdsCommits: boolean;
  /** An entry that withdraws an offer repeats the previous object. */
  readonly #entries: StoredObject[] = [];
  #committedCount = 0;
  #isBusy = false;

  constructor(
    cluster: Cluster,
    node: ModelNode,
    { holdsCommits = false, offersEntries }: LeaderOptions,
  ) {
    this.#holdsCommits = holdsCommits;
    this.#offersEntries = offersEntries;
    this.#cluster = cluster;
    this.#node = node;
  }

  get node(): ModelNode {
    return this.#node;
  }

  /** Lets a follower skip the entries that the other two replicas have applied. */
  skipEntriesOn(follower: ModelNode): void {
    const count = Math.min(...this.#cluster.peersOf(follower).map((peer) => peer.appliedCount));
    const { appliedCount, leases, loggedCount } = follower;
    if (follower === this.#node || count <= appliedCount) return;
    follower.loggedCount = Math.max(loggedCount, count);
    follower.appliedCount = count;
    if (this.#cluster.rules.releasesAfterSkip) leases.release();
  }

  get committedEntries(): readonly StoredObject[] {
    return this.#entries.slice(0, this.#committedCount);
  }

  get entries(): readonly StoredObject[] {
    return this.#entries;
  }

  *run(command: KeyCommand, sender: ModelNode): Task<KeyReply> {
    const node = this.#node;
    yield* send([sender, node], 'the command');
    yield* waitUntil(node, 'begins the batch', () => !this.#isBusy);
    this.#isBusy = true;
    const { reply } = (yield* this.#offer(command)) ?? (yield* this.#checkAndLog(command));
    this.#isBusy = false;
    const count = this.#entries.length;
    yield* waitUntil(node, 'replies', () => this.#committedCount >= count);
    yield* send([node, sender], 'the reply');
    return reply;
  }

  /** Returns undefined if the command needs a separate check. */
  *#offer(command: KeyCommand): Task<Outcome | undefined> {
    const node = this.#node;
    if (!this.#offersEntries || node.lastPut?.state === 'tentative') return undefined;
    const previous = this.#entries.at(-1) ?? EMPTY_OBJECT;
    const run = { object: merge(previous, yield* this.#cluster.takeCopy(node)), runMs: node.nowMs };
    const outcome = execute(command, run);
    if (outcome.write === undefined) return undefined;
    const entry = this.#createEntry(run, outcome.write, outcome.order);
    node.markExpiry(expiryOf(run.object));
    const responses: boolean[] = [];
    for (const follower of this.#cluster.peersOf(node)) {
      this.#cluster.run(this.#offerTo(follower, run, responses));
    }
    yield* waitUntil(node, 'decides the offer', () => responses.length > 0);
    const [isAccepted] = responses;
    const count = this.#log(isAccepted ? entry : previous);
    if (isAccepted) {
      if (this.#mayCommit(count)) this.#committedCount = count;
      return outcome;
    }
    yield* waitUntil(node, 'has withdrawn the offer', () => this.#committedCount >= count);
    return undefined;
  }

  *#offerTo(follower: ModelNode, { object, runMs }: Run, responses: boolean[]): Task {
    const count = this.#entries.length + 1;
    const expiresAt = hasExpired(expiryOf(object), runMs) ? 0 : expiryOf(object);
    yield* send([this.#node, follower], 'the offer', 'write');
    const isAccepted =
      compareAndMark(follower, object) &&
      this.#cluster.rules.mayConfirmRun(expiresAt, follower.nowMs);
    if (isAccepted) follower.loggedCount = Math.max(follower.loggedCount, count);
    yield* send([follower, this.#node], 'the response to the offer');
    responses.push(isAccepted);
  }

  *#checkAndLog(command: KeyCommand): Task<Outcome> {
    const node = this.#node;
    const run = yield* this.#readChecked();
    yield { kind: 'local', text: `${node.name} ends the batch`, node };
    const outcome = execute(command, run);
    if (outcome.write !== undefined)
      this.#log(this.#createEntry(run, outcome.write, outcome.order));
    return outcome;
  }

  *#readChecked(): Task<Run> {
    const node = this.#node;
    const own = merge(this.#entries.at(-1) ?? EMPTY_OBJECT, yield* this.#cluster.takeCopy(node));
    let runMs = node.nowMs;
    let announcedMs = runMs;
    const newer = yield* this.#check(own);
    const object = merge(own, newer);
    const markedMs = node.nowMs;
    node.markExpiry(expiryOf(object));
    if (!subsumes(own, object)) {
      node.store(newer, this.#cluster.peersOf(node)[0]!.index);
      runMs = node.nowMs;
    }
    for (;;) {
      const verdict = judgeRun(expiryOf(object), { announcedMs, markedMs, runMs });
      if (verdict === 'valid') return { object, runMs };
      if (verdict === 'run-again') {
        runMs = node.nowMs;
      } else {
        announcedMs = node.nowMs;
        yield* this.#check(undefined);
      }
    }
  }

  /** Returns what the first follower adds to `own`. Without it, the check only spreads the time. */
  *#check(own: StoredObject | undefined): Task<StoredObject> {
    const responses: StoredObject[] = [];
    for (const follower of this.#cluster.peersOf(this.#node)) {
      this.#cluster.run(this.#ask(follower, own, responses));
    }
    yield* waitUntil(this.#node, 'ends the check', () => responses.length > 0);
    return responses[0]!;
  }

  *#ask(follower: ModelNode, own: StoredObject | undefined, responses: StoredObject[]): Task {
    const name = own === undefined ? 'the empty check' : 'the check';
    yield* send([this.#node, follower], name);
    let newer = EMPTY_OBJECT;
    if (own !== undefined && !compareAndMark(follower, own)) {
      newer = yield* this.#cluster.takeCopy(follower);
    }
    yield* send([follower, this.#node], `the response to ${name}`);
    responses.push(newer);
  }

  #createEntry(
    { object, runMs }: Run,
    write: DecidedWrite,
    order: WriteOrder = 'derived',
  ): StoredObject {
    const node = this.#node;
    const count = node.loggedCount + 1;
    const author = {
      nextDot: () => ({ actor: LOG, counter: count }),
      nextTime: () => node.nextTime(),
    };
    const options = { author, order, mayCount: true, purgedTime: 0, nowMs: runMs };
    return nextObject(DEFAULT_KEYSPACE, object, write, options).object;
  }

  /** Returns the number of entries. */
  #log(entry: StoredObject): number {
    const count = ++this.#node.loggedCount;
    this.#entries.push(entry);
    for (const replica of this.#cluster.replicas) this.#cluster.run(this.#append(replica, count));
    return count;
  }

  /** Has a replica log and apply the first `count` entries. */
  *#append(replica: ModelNode, count: number): Task {
    if (replica === this.#node) {
      yield* waitUntil(replica, 'applies the entry', () => this.#committedCount >= count);
      if (this.#holdsCommits) yield { kind: 'write', text: 'the held commit ends', node: replica };
    } else {
      yield* send([this.#node, replica], 'the entry', 'write');
      replica.loggedCount = Math.max(replica.loggedCount, count);
      yield* send([replica, this.#node], 'an acknowledgement');
      this.#matchedCounts.set(replica, Math.max(this.#matchedCounts.get(replica) ?? 0, count));
      yield* waitUntil(this.#node, 'commits the entry', () => this.#mayCommit(count));
      this.#committedCount = Math.max(this.#committedCount, count);
      yield* send([this.#node, replica], 'the commit', 'write');
    }
    while (replica.appliedCount < count)
      replica.store(this.#entries[replica.appliedCount++]!, 'log');
  }

  /** Whether the holder of a lease has logged the first `count` entries, if there is a holder. */
  #mayCommit(count: number): boolean {
    const { holder } = this.#node.leases;
    if (holder === undefined || !this.#cluster.rules.commitAwaitsHolder) return true;
    return (this.#matchedCounts.get(holder) ?? 0) >= count;
  }
}

/** A follower's part of a check. Returns whether the leader has seen its copy. */
function compareAndMark(follower: ModelNode, own: StoredObject): boolean {
  const { copy } = follower;
  const isSeen = descends(own.context, copy.context);
  const isSame = isSeen && descends(copy.context, own.context);
  follower.markExpiry(isSame ? expiryOf(copy) : undefined);
  return isSeen;
}

function execute({ name, ttlMs = 0, value }: KeyCommand, { object, runMs }: Run): Outcome {
  const live = newestLive(object, runMs);
  const found = live === undefined ? null : Number(live.value);
  const deletion = replacement(object, undefined);
  const put = (number: number, expiresAt = 0) => {
    return replacement(object, { value: Buffer.from(`${number}`), expiresAt });
  };
  switch (name) {
    case 'GET':
      return { reply: found };
    case 'SET':
      return { reply: 'OK', write: put(value, ttlMs && runMs + ttlMs), order: 'blind' };
    case 'SETNX':
      return found === null ? { reply: 'OK', write: put(value) } : { reply: null };
    case 'GETSET':
      return { reply: found, write: put(value) };
    case 'GETDEL':
      return { reply: found, write: deletion };
    case 'DEL':
      if (found === null) return { reply: 0, write: deletion };
      return { reply: 1, write: deletion, order: 'blind-delete' };
    case 'INCR': {
      const sum = (found ?? 0) + 1;
      return { reply: sum, write: { ...put(sum, live?.expiresAt), effect: 1 } };
    }
    case 'PEXPIRE':
      if (found === null) return { reply: 0 };
      return { reply: 1, write: { ...put(found, runMs + ttlMs), effect: 'expire' } };
  }
}
