// Lists the keys of the whole cluster page by page, for SCAN, KEYS and FLUSHDB. Keys are ordered by
// slot, then by hash, then by key. A position in this order fits into 64 bits and means the same on
// every replica. A key that exists from the first page to the last is returned exactly once,
// whatever is written meanwhile.
//
// A page covers slots with the same primaries. It queries as many replicas as a read would and
// merges their versions, so that it lists exactly the keys that a quorum read would find.

import { assert } from '../../base/assert.ts';
import { KvorumError } from '../../base/errors.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import type { SlotSet } from '../../base/slot-set.ts';
import { isLive, mergeObjects } from '../../causality/siblings.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { type ClusterView, localFirst, type PeerResponse } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { CountRequest, Listing, SlotsRequest } from '../../protocol/messages.ts';
import {
  countsTowardShare,
  mayCountRebuilding,
  type QuorumRequirement,
  requirementOf,
} from '../../protocol/quorum-requirement.ts';
import type {
  GetRequest,
  KeyPage,
  KeyPosition,
  ListRequest,
  NoResponse,
} from '../../protocol/request.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { ExpiryStats } from '../replica/expiring-keys.ts';
import {
  commonEnd,
  countLocalKeys,
  isBefore,
  type KeyVersions,
  listLocalKeys,
  versionsByKey,
} from '../replica/local-keys.ts';

/** Maximum number of ranges that one page reads if they turn out to be empty. */
const RANGES_MAX = 32;

/** Returns whether a read finds the key, or true if the read fails. */
type KeyExistsCheck = (request: GetRequest) => Promise<boolean>;

/** Lists one page of keys. Returns the keys found so far if the timeout expires. */
export async function listKeys(
  context: ReplicationContext,
  request: ListRequest,
  keyExists: KeyExistsCheck,
): Promise<KeyPage> {
  const { view } = context;
  const deadlineMs = context.clock.monotonicMs() + context.requestMs;
  const keys: Buffer[] = [];
  let from: KeyPosition | undefined = request.from;
  for (let tries = 0; tries < RANGES_MAX && from !== undefined; tries++) {
    if (keys.length >= request.count) break;
    const count = request.count - keys.length;
    // While the number of nodes changes, R may differ between slots.
    const keyspace = view.keyspace(request.keyspace, from.slot);
    const page = { ...request, from, count, deadlineMs, keyExists };
    const range = await listRange(context, keyspace, page);
    if (range.kind === 'no-answer') {
      if (tries === 0) return range;
      break;
    }
    assert(
      range.next === undefined || isBefore(from, range.next),
      'a page must advance the position',
    );
    keys.push(...range.keys);
    from = range.next;
  }
  return { kind: 'page', keys, next: from };
}

/** Counts the live keys, each slot on its first live primary. Throws NO_ANSWER. */
export async function countKeys(
  context: ReplicationContext,
  keyspace: KeyspaceNumber,
): Promise<number> {
  const { view } = context;
  await context.replica.marks.whenAllApplied(keyspace);
  let total = 0;
  const pending: ReturnType<typeof sendToEach>[] = [];
  for (const [leader, slots] of slotsByLeader(context, keyspace)) {
    if (leader === view.self) total += countLocalKeys(context, keyspace, slots);
    else {
      const request = { kind: 'count-keys', keyspace, slots: slots.toBits() } as const;
      pending.push(sendToEach(context, [leader], request));
    }
  }
  for (const response of (await Promise.all(pending)).flatMap((each) => [...each.values()])) {
    if (response.kind !== 'count') throw countError('a node that seems alive did not respond');
    total += response.count;
  }
  return total;
}

/**
 * Number of live keys, and of keys with an expiry, in the slots of which this node is the first
 * live primary.
 */
export interface LocalKeyCounts {
  readonly number: KeyspaceNumber;
  readonly keys: number;
  /** Number of keys of which this node has a replica, in any slot. */
  readonly storedKeys: number;
  readonly expiring: ExpiryStats;
}

/** The key counts of this node for INFO. Each key counts on one node only. */
export interface KeyStatistics {
  /** Keyspaces to which this node has written anything. */
  readonly keyspaces: readonly LocalKeyCounts[];
  /** Number of keys that have expired since the node started. */
  readonly expired: number;
}

export function keyFigures(context: ReplicationContext): KeyStatistics {
  const own = context.view.keyspaces.flatMap((keyspace) => ownFigures(context, keyspace) ?? []);
  return { keyspaces: own, expired: context.expiring.expired };
}

function ownFigures(context: ReplicationContext, keyspace: Keyspace): LocalKeyCounts | undefined {
  const { engine, expiring, view } = context;
  const { number } = keyspace;
  if (engine.digests(number) === undefined) return undefined;
  const slots = view.slotsWhere((slot) => view.leader(keyspace, slot) === view.self);
  const keys = countLocalKeys(context, number, slots);
  const storedKeys = countLocalKeys(context, number, view.heldBy(keyspace, view.self));
  return { number, keys, storedKeys, expiring: expiring.expiringIn(number) };
}

/** Maps each node to the slots of which it is the first live primary. */
function slotsByLeader(
  context: ReplicationContext,
  number: KeyspaceNumber,
): Map<MemberIndex, SlotSet> {
  const { view } = context;
  const keyspace = view.keyspace(number);
  const led = new Map<MemberIndex, SlotSet>();
  const ledBy = (member?: MemberIndex) =>
    view.slotsWhere((slot) => view.leader(keyspace, slot) === member);
  const [leaderless] = ledBy(undefined);
  if (leaderless !== undefined) throw countError(`no node that holds slot ${leaderless} is alive`);
  for (let member = 0; member < view.memberCount; member++) {
    const slots = ledBy(member);
    if (slots.size > 0) led.set(member, slots);
  }
  return led;
}

interface PageRange extends ListRequest {
  readonly deadlineMs: number;
  readonly keyExists: KeyExistsCheck;
}

async function listRange(
  context: ReplicationContext,
  keyspace: Keyspace,
  { from, count, deadlineMs, includesStale, keyExists }: PageRange,
): Promise<KeyPage> {
  const { view } = context;
  const { number, r: level } = keyspace;
  const need = requirementOf(keyspace, { letter: 'R', level, home: view.dataCenterOf(view.self) });
  const primaries = view.primaries(keyspace, from.slot);
  const toSlot = rangeEnd(view, keyspace, from.slot, primaries);
  const request: SlotsRequest = { kind: 'list-slots', keyspace: number, from, toSlot, count };
  const listings = await collectListings(context, primaries, { need, request, deadlineMs });
  if ('kind' in listings) return listings;
  const end = commonEnd(listings);
  const nowMs = view.wallMs();
  const found = versionsByKey(listings, end);
  const keys = includesStale
    ? keysLiveOnAnyReplica(found, nowMs)
    : await liveKeys(found, nowMs, (key) => keyExists({ keyspace: number, key }));
  const after = toSlot + 1 < SLOT_COUNT ? { slot: (toSlot + 1) as Slot, hash: 0 } : undefined;
  return { kind: 'page', keys, next: end ?? after };
}

/**
 * Returns the last slot of the range that starts at `slot` and has the same primaries, in any
 * order.
 */
function rangeEnd(
  view: ClusterView,
  keyspace: Keyspace,
  slot: Slot,
  primaries: readonly MemberIndex[],
): Slot {
  let end: number = slot;
  while (end + 1 < SLOT_COUNT) {
    const next = view.primaries(keyspace, (end + 1) as Slot);
    const isSame = next === primaries || areSame(next, primaries);
    if (!isSame) break;
    end += 1;
  }
  return end as Slot;
}

function areSame(some: readonly MemberIndex[], others: readonly MemberIndex[]): boolean {
  return some.length === others.length && some.every((member) => others.includes(member));
}

interface ListingOptions {
  readonly need: QuorumRequirement;
  readonly request: SlotsRequest;
  readonly deadlineMs: number;
}

/**
 * Collects the local listing and then the listings of other members, same data center first, until
 * every part of the quorum requirement is met.
 */
async function collectListings(
  context: ReplicationContext,
  primaries: readonly MemberIndex[],
  { need, request, deadlineMs }: ListingOptions,
): Promise<Listing[] | NoResponse> {
  const { view } = context;
  const held = new Map<MemberIndex, Listing>();
  if (primaries.includes(view.self)) {
    const own = await localListing(context, request);
    if (own !== undefined) held.set(view.self, own);
  }
  const inOrder = localFirst(view, primaries);
  const isCounted = (member: MemberIndex) => held.get(member)?.isRebuilding === undefined;
  for (const share of need) {
    const eligible = inOrder.filter((member) => countsTowardShare(share, view, member));
    const waiting = eligible.filter((member) => member !== view.self && view.isAlive(member));
    const got = () => eligible.filter((member) => held.has(member) && isCounted(member)).length;
    while (got() < share.needed && waiting.length > 0) {
      const members = waiting.splice(0, share.needed - got());
      const budgetMs = deadlineMs - context.clock.monotonicMs();
      for (const [member, response] of await sendToEach(context, members, request, budgetMs)) {
        if (response.kind === 'listing') held.set(member, response);
      }
    }
    if (got() >= share.needed) continue;
    const rebuilding = [...held.keys()].filter((member) => !isCounted(member)).length;
    const keyspace = view.keyspace(request.keyspace, request.from.slot);
    // Replicas that are being rebuilt count under the same conditions as in
    // quorum/quorum-reader.ts.
    const haveAllResponded = eligible.every((member) => held.has(member));
    if (haveAllResponded || mayCountRebuilding(rebuilding, keyspace)) continue;
    const noResponse = { kind: 'no-answer', ...share, got: got() } as const;
    return rebuilding > 0 ? { ...noResponse, isRebuilding: true } : noResponse;
  }
  return [...held.values()];
}

/**
 * Returns the local listing, or undefined if the disk cannot be read. Other replicas must then
 * respond.
 */
async function localListing(
  context: ReplicationContext,
  request: SlotsRequest,
): Promise<Listing | undefined> {
  try {
    await context.replica.marks.whenAllApplied(request.keyspace);
    return await listLocalKeys(context, request);
  } catch (error) {
    if (error instanceof KvorumError) return undefined;
    throw error;
  }
}

function sendToEach(
  context: ReplicationContext,
  members: readonly MemberIndex[],
  request: SlotsRequest | CountRequest,
  budgetMs = context.requestMs,
): Promise<ReadonlyMap<MemberIndex, PeerResponse>> {
  const responses = new Map<MemberIndex, PeerResponse>();
  return new Promise((resolve) => {
    const onResponse = (member: MemberIndex, response: PeerResponse) => {
      responses.set(member, response);
      if (responses.size === members.length) resolve(responses);
    };
    context.peers.sendRequest(members, { request, budgetMs, onResponse });
  });
}

/**
 * Returns the keys that have a live value. If a key is missing on some replicas, it may have been
 * deleted and its tombstone purged there. Only a read can decide this, and the read also repairs
 * the stale replicas.
 */
async function liveKeys(
  found: readonly KeyVersions[],
  nowMs: number,
  keyExists: (key: Buffer) => Promise<boolean>,
): Promise<Buffer[]> {
  const liveFlags = await Promise.all(
    found.map(({ key, versions }) => {
      const known = versions.filter((version) => version !== undefined);
      const merged = known.reduce((one, other) => mergeObjects(one, other));
      const isAlive = merged.siblings.some((sibling) => isLive(sibling, nowMs));
      if (!isAlive || known.length === versions.length) return isAlive;
      return keyExists(key);
    }),
  );
  return found.filter((_, index) => liveFlags[index]).map(({ key }) => key);
}

function keysLiveOnAnyReplica(found: readonly KeyVersions[], nowMs: number): Buffer[] {
  const live = found.filter(({ versions }) => {
    return versions.some((version) => version?.siblings.some((each) => isLive(each, nowMs)));
  });
  return live.map(({ key }) => key);
}

function countError(why: string): KvorumError {
  const fix = 'Try again; "kvorum status" shows which nodes are down or slow.';
  return new KvorumError('NO_ANSWER', `the keys cannot be counted: ${why}`, fix);
}
