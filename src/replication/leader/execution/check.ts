// Before a batch is logged or replied to, a majority checks the keys that it has read. The request
// leaves after the commands have arrived, so a member of that majority has every write that was
// acknowledged before them. One check thus covers everything that a leader can be missing:
//
// - plain writes that two followers acknowledged without it
// - entries that it has skipped, or that another group logged before the slot moved
// - a later leader, because the followers also report their terms
//
// Followers keep no state for this and need no sync, and a check carries only keys and contexts.

import { ByteReader, type ByteSpan, ByteWriter } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { encodeObject, readVersion } from '../../../causality/object-format.ts';
import { descends, readVector } from '../../../causality/version-vector.ts';
import type { KeyAt, MemberIndex } from '../../../protocol/addressing.ts';
import { ItemReader } from '../../../protocol/batch-items.ts';
import { callPeer, localFirst } from '../../../protocol/cluster-view.ts';
import type { CheckReply, CheckRequest } from '../../../protocol/log-messages.ts';
import { countsTowardShare, type QuorumRequirement } from '../../../protocol/quorum-requirement.ts';
import { StoredSpan } from '../../../storage/engine.ts';
import type { Stored } from '../../../storage/engine-key.ts';
import { serveItems } from '../../fast-path/key-loads.ts';
import { transferMs } from '../../load/admission.ts';
import type { ReplicationContext } from '../../replica/context.ts';
import type { Group } from '../group.ts';
import type { Driver } from '../log/driver.ts';
import { writeItem } from '../log/items.ts';

/** A reply takes no further object once it has this size. */
const REPLY_BYTES = 1024 * 1024;
/** If the members that were asked first take longer than this, all others are asked too. */
const HEDGE_MS = 15;
const NOTHING = Buffer.alloc(0);
const found = new StoredSpan();

export interface Check {
  /** The items, in parts that each fit into a request. There is at least one part. */
  readonly parts: readonly Buffer[];
  /** Whether the leader's own copies of all keys count. */
  readonly isTrusted: boolean;
  /** What the responses must meet in addition to a majority. */
  readonly need: QuorumRequirement;
}

export interface Checked {
  readonly members: readonly MemberIndex[];
  /** Objects with writes that the leader has not seen, in the format of batch-items.ts. */
  readonly newer: readonly Buffer[];
  /** Whether any member vouches for its copies. A majority need not (raft/majority.ts). */
  readonly hasTrustedMember: boolean;
}

/**
 * `unconfirmed`: too few members confirm the term. `untrusted`: the term is confirmed, but too few
 * live members can vouch for their copies, so another leader would not help.
 */
export type CheckFailure = 'unconfirmed' | 'untrusted';

interface CheckDependencies {
  readonly context: ReplicationContext;
  readonly driver: Driver;
}

/** The leader's side. */
export class Checker {
  readonly #context: ReplicationContext;
  readonly #driver: Driver;
  readonly #group: Group;
  readonly #term: number;
  /** The followers that completed the last check. They are asked first. */
  #preferred: readonly MemberIndex[] = [];

  constructor({ context, driver }: CheckDependencies, group: Group, term: number) {
    this.#driver = driver;
    this.#context = context;
    this.#group = group;
    this.#term = term;
  }

  /** Never rejects. */
  run({ parts, isTrusted, need }: Check): MaybePromise<Checked | CheckFailure> {
    const { clock, view } = this.#context;
    const responses = new Map([[view.self, isTrusted && this.#group.isTrusted]]);
    const isEnough = () => this.#group.isMajority(responses) && this.#meets(need, responses);
    const newer: Buffer[] = [];
    const checkedBy = (members: readonly MemberIndex[]): Checked => {
      return { members, newer, hasTrustedMember: [...responses.values()].includes(true) };
    };
    if (isEnough()) return checkedBy([view.self]);
    const unasked = new Set(localFirst(view, this.#group.liveOthers()));
    const { promise, resolve } = Promise.withResolvers<Checked | CheckFailure>();
    let pending = 0;
    let isOver = false;
    const ask = (members: Iterable<MemberIndex>) => {
      for (const member of members) {
        if (!unasked.delete(member)) continue;
        pending += 1;
        void this.#askAll(member, parts).then((reply) => {
          pending -= 1;
          if (isOver) return;
          if (reply !== undefined) responses.set(member, reply.isTrusted);
          newer.push(...(reply?.newer ?? []));
          decide();
        });
      }
    };
    const timer = clock.after(HEDGE_MS, () => ask(unasked));
    const decide = () => {
      const members = isEnough() ? [...responses.keys()] : undefined;
      const isOpen = members === undefined && this.#group.raft.seenTerm <= this.#term;
      if (isOpen && pending === 0) ask(unasked);
      if (isOpen && pending > 0) return;
      isOver = true;
      timer.cancel();
      this.#preferred = members ?? [];
      resolve(members === undefined ? this.#failureOf(responses) : checkedBy(members));
    };
    ask(this.#preferred);
    decide();
    return promise;
  }

  #failureOf(responses: ReadonlyMap<MemberIndex, boolean>): CheckFailure {
    const { view } = this.#context;
    const group = this.#group;
    const isConfirmed = responses.size >= group.majority && group.raft.seenTerm <= this.#term;
    const areOthersDown = group.id.members.every((member) => {
      return responses.has(member) || !(view.isAlive(member) || view.isUnknown(member));
    });
    const isFinal = isConfirmed && areOthersDown && !group.isMajority(responses);
    return isFinal ? 'untrusted' : 'unconfirmed';
  }

  #meets(need: QuorumRequirement, responses: ReadonlyMap<MemberIndex, boolean>): boolean {
    const { view } = this.#context;
    return need.every((share) => {
      let count = 0;
      for (const member of responses.keys()) if (countsTowardShare(share, view, member)) count += 1;
      return count >= share.needed;
    });
  }

  /** Has a follower check all parts. Returns undefined if it does not confirm the term. */
  async #askAll(member: MemberIndex, parts: readonly Buffer[]) {
    const { peers, requestMs } = this.#context;
    const { keyspace, members } = this.#group.id;
    const result = { isTrusted: true, newer: [] as Buffer[] };
    for (const part of parts) {
      for (let items: Buffer | undefined = part; items !== undefined; ) {
        const request: CheckRequest = {
          kind: 'log-check',
          keyspace,
          members,
          term: this.#term,
          items,
        };
        const budgetMs = requestMs + transferMs(items.length);
        const reply = await callPeer(peers, member, request, budgetMs);
        if (reply.kind !== 'log-checked') return undefined;
        if (reply.term > this.#term) {
          this.#driver.noteTerm(this.#group, reply.term);
          return undefined;
        }
        result.isTrusted &&= reply.isTrusted;
        if (reply.newer.length === 0) break;
        result.newer.push(reply.newer);
        items = itemsAfter(request, reply.count);
      }
    }
    return result;
  }
}

function itemsAfter({ keyspace, items }: CheckRequest, count: number): Buffer | undefined {
  for (const reader = new ItemReader(keyspace, items); reader.next(); ) {
    if (reader.index === count) return reader.fromCurrent();
  }
  return undefined;
}

/** A key whose local copy may have writes that the leader's context does not cover. */
interface Difference {
  readonly index: number;
  readonly at: KeyAt;
  readonly context: Buffer;
  readonly stored: MaybePromise<Stored | undefined | 'unreadable'>;
}

/** The follower's side. Rejects with the errors of Engine.write. */
export function respondToCheck(
  { context, driver }: CheckDependencies,
  group: Group,
  { keyspace, items, term }: CheckRequest,
  leader: MemberIndex,
): MaybePromise<CheckReply> {
  const { engine, rebuild, watermarks } = context;
  let { isTrusted } = group;
  const differences: Difference[] = [];
  driver.step(group, { kind: 'leader-heard', from: leader, term });
  let count = 0;
  const addDifference = ({ index, key, value }: ItemReader) => {
    const at = { keyspace, slot: key.slot, key: key.view() };
    differences.push({ index, at, context: value.view(), stored: readCopy(context, at) });
  };
  const request = { keyspace, items: term >= group.log.term ? items : NOTHING };
  const loading = serveItems(context, request, {
    serve: (item) => {
      const { index, key, value } = item;
      count = Math.max(count, index + 1);
      isTrusted &&= !rebuild.isRebuilding(key);
      const peeked = engine.peekPrefix(key, found);
      if (peeked === 'on-disk') return false;
      const isSame =
        peeked === 'found' ? hasContext(found, value) : watermarks.watermarkOf(key).length === 0;
      if (!isSame) addDifference(item);
      return true;
    },
    giveUp: addDifference,
  });
  return thenOrNow(loading, () => {
    const reply = {
      kind: 'log-checked',
      term: group.log.term,
      isTrusted,
      count,
      newer: NOTHING,
    } as const;
    if (differences.length === 0) return reply;
    differences.sort((one, other) => one.index - other.index);
    // The term is read last: a copy that was read after a later promise may be newer than the
    // check.
    return addNewer(context, reply, differences).then((each) => ({
      ...each,
      term: group.log.term,
    }));
  });
}

/** An object begins with its format and its context, and no context is a prefix of another. */
function hasContext(object: ByteSpan, { bytes, from, length }: ByteSpan): boolean {
  const start = object.from + 1;
  if (length >= object.length) return false;
  return bytes.compare(object.bytes, start, start + length, from, from + length) === 0;
}

async function addNewer(
  { engine, replica, view }: ReplicationContext,
  reply: CheckReply,
  differences: readonly Difference[],
): Promise<CheckReply> {
  const w = new ByteWriter();
  let { count, isTrusted } = reply;
  let sequence = 0;
  for (const { at, context, index, stored: reading } of differences) {
    const stored = reading instanceof Promise ? await reading : reading;
    isTrusted &&= stored !== 'unreadable';
    if (stored === 'unreadable') continue;
    const absent = replica.objectOf(at, undefined);
    const own = stored === undefined ? absent : readVersion(new ByteReader(stored.value));
    if (descends(readVector(new ByteReader(context)), own.context)) continue;
    writeItem(w, at.slot, at.key, stored?.value ?? encodeObject(absent));
    if (view.keyspace(at.keyspace).durability === 'fsync') {
      sequence = Math.max(sequence, stored?.sequence ?? 0);
    }
    if (w.length < REPLY_BYTES) continue;
    count = index + 1;
    break;
  }
  if (sequence > engine.durableSequence()) await engine.whenDurable(sequence);
  return { ...reply, count, isTrusted, newer: w.view() };
}

/** Reads a local copy. One that cannot be read makes this node's response untrusted. */
export function readCopy(
  { engine }: Pick<ReplicationContext, 'engine'>,
  at: KeyAt,
): MaybePromise<Stored | undefined | 'unreadable'> {
  try {
    const stored = engine.get(at);
    return stored instanceof Promise ? stored.catch(unreadable) : stored;
  } catch (error) {
    return unreadable(error);
  }
}

function unreadable(error: unknown): 'unreadable' {
  if (!(error instanceof KvorumError)) throw error;
  return 'unreadable';
}
