// Lists the keys of the whole cluster in result pages, for SCAN, KEYS and FLUSHDB. Keys are ordered
// by slot, then by key, so a position means the same on every replica. A key that exists from the
// first page to the last is returned exactly once, whatever is written meanwhile.
//
// A page covers slots with the same primaries. It queries as many replicas as a read would and
// merges their versions, so that it lists exactly the keys that a quorum read would find. If they
// differ in many keys, as after an outage, another replica takes the place of the stale replica.

import { assert } from '../../../base/assert.ts';
import { KvorumError } from '../../../base/errors.ts';
import { fanOut } from '../../../base/fan-out.ts';
import { type Clock, waitAtMost } from '../../../base/host/host.ts';
import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { hasLiveSibling, mergeObjects } from '../../../dynamo/causality/siblings.ts';
import { descends } from '../../../dynamo/causality/version-vector.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { type ClusterView, localFirst } from '../../../dynamo/protocol/cluster-view.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import type {
  ScanKeysRequest,
  ScannedKeys,
} from '../../../dynamo/protocol/messages/listing-messages.ts';
import { callPeer } from '../../../dynamo/protocol/peers.ts';
import {
  countsTowardClause,
  findRemoteClause,
  isMetBy,
  levelSeeingAllWrites,
  listSubstitutes,
  mayCountRebuilding,
  type QuorumRequirement,
  requirementOf,
} from '../../../dynamo/protocol/quorum-requirement.ts';
import type {
  GetRequest,
  KeyPage,
  KeyPosition,
  ListRequest,
  NoResponse,
} from '../../../dynamo/protocol/request.ts';
import { reportsUndecided, UNDECIDED_TRANSACTION } from '../../../dynamo/protocol/undecided.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { commonEnd, isBefore, startOfSlot } from './key-positions.ts';
import { type KeyVersions, versionsByKey } from './listing-merge.ts';
import { SKIPPED_ENTRIES_MAX, scanReplica } from './replica-scan.ts';

/** Returns whether a read finds the key, or the failure of that read. */
type KeyExistsCheck = (request: GetRequest) => Promise<boolean | NoResponse>;

/** Reading more keys than this costs more than the listing of another replica. */
const DISPUTED_KEYS_MAX = 8;
const CONCURRENT_READS_MAX = 256;
/**
 * After this time another replica is asked as well. A replica that catches up with the log makes a
 * listing wait until it has applied its entries, which can take seconds.
 */
const HEDGE_MS = 100;

/**
 * Lists one page of keys, range by range. A keyspace with few keys takes one page however it is
 * spread, unless that takes half of the request timeout.
 */
export async function listKeys(
  context: ReplicationContext,
  request: ListRequest,
  keyExists: KeyExistsCheck,
): Promise<KeyPage> {
  const { view } = context;
  const deadlineMs = context.clock.monotonicMs() + context.requestMs;
  const keys: Buffer[] = [];
  const typedKeys = new Set<Buffer>();
  let from: KeyPosition | undefined = request.from;
  let examined = 0;
  const late = new Set<MemberIndex>();
  while (from !== undefined && keys.length < request.count) {
    const count = request.count - keys.length;
    // While the number of nodes changes, R may differ between slots.
    const keyspace = view.keyspace(request.keyspace, from.slot);
    const page = { ...request, from, count, deadlineMs, keyExists, late };
    const range = await listRange(context, keyspace, page);
    if (range.kind === 'no-answer') {
      if (from === request.from) return range;
      break;
    }
    assert(
      range.next === undefined || isBefore(from, range.next),
      'a page must advance the position',
    );
    keys.push(...range.keys);
    for (const key of range.typedKeys) typedKeys.add(key);
    from = range.next;
    examined += range.examined;
    if (!range.isComplete || examined >= request.count + SKIPPED_ENTRIES_MAX) break;
    if (deadlineMs - context.clock.monotonicMs() < context.requestMs / 2) break;
  }
  return { kind: 'page', keys, typedKeys, next: from };
}

interface PageRange extends ListRequest {
  readonly deadlineMs: number;
  readonly keyExists: KeyExistsCheck;
  readonly late: Set<MemberIndex>;
}

interface ListedRange {
  readonly kind: 'range';
  readonly keys: readonly Buffer[];
  readonly typedKeys: readonly Buffer[];
  readonly next: KeyPosition | undefined;
  /** Number of keys that a replica has read. */
  readonly examined: number;
  /** Whether the replicas reached the end of the range within the limits of a page. */
  readonly isComplete: boolean;
}

async function listRange(
  context: ReplicationContext,
  keyspace: Keyspace,
  page: PageRange,
): Promise<ListedRange | NoResponse> {
  const { view } = context;
  const { from, count, deadlineMs, pattern, type, lastSlot = SLOT_COUNT - 1 } = page;
  assert(from.slot <= lastSlot, 'a listing begins within its slots');
  const { number, r } = keyspace;
  const home = view.dataCenterOf(view.self);
  // A flush must find every acknowledged write, even if a read may miss it.
  const level = page.includesStale ? levelSeeingAllWrites(keyspace, home) : r;
  const need = requirementOf(keyspace, { letter: 'R', level, home });
  const primaries = view.primaries(keyspace, from.slot);
  const toSlot = Math.min(lastSlot, rangeEnd(view, keyspace, from.slot)) as Slot;
  const range = { keyspace: number, from, toSlot, count };
  const request: ScanKeysRequest = { kind: 'scan-keys', ...range, pattern, type };
  const options = { need, request, deadlineMs, late: page.late };
  const held = await collectListings(context, primaries, options);
  if ('kind' in held) return held;
  let listings = [...held.values()];
  let found = versionsByKey(listings, { from, next: commonEnd(listings) });
  if (!page.includesStale && countDisputed(found, view.wallMs()) > DISPUTED_KEYS_MAX) {
    listings = await replaceStaleListing(context, primaries, { ...options, held });
    found = versionsByKey(listings, { from, next: commonEnd(listings) });
  }
  const end = commonEnd(listings);
  const nowMs = view.wallMs();
  const keyExists = (key: Buffer) => page.keyExists({ keyspace: number, key });
  const keys = page.includesStale
    ? keysLiveOnAnyReplica(found, nowMs)
    : await liveKeys(found, { keyspace, keyExists, nowMs });
  if ('kind' in keys) return keys;
  const typed = found.filter(({ typedCopies }) => typedCopies === listings.length);
  return {
    kind: 'range',
    keys,
    typedKeys: typed.map(({ key }) => key),
    next: end ?? (toSlot < lastSlot ? startOfSlot(toSlot + 1) : undefined),
    examined: Math.max(...listings.map((each) => each.examined)),
    isComplete: end === undefined,
  };
}

/**
 * Returns the last slot of the range that starts at `first` and has the same primaries, in any
 * order.
 */
function rangeEnd(view: ClusterView, keyspace: Keyspace, first: Slot): number {
  const primaries = view.primaries(keyspace, first);
  const same = view.slotsWhere((slot) => areSame(view.primaries(keyspace, slot), primaries));
  const range = same.spans().find(({ toSlot }) => toSlot >= first);
  assert(range !== undefined && range.fromSlot <= first, 'a slot is in the range that it starts');
  return range.toSlot;
}

function areSame(some: readonly MemberIndex[], others: readonly MemberIndex[]): boolean {
  return some.length === others.length && some.every((member) => others.includes(member));
}

type Listings = ReadonlyMap<MemberIndex, ScannedKeys>;

interface ListingOptions {
  readonly need: QuorumRequirement;
  readonly request: ScanKeysRequest;
  /** The members whose responses are overdue, also for earlier ranges. */
  readonly late: Set<MemberIndex>;
  readonly deadlineMs: number;
}

/**
 * Collects the listings of this node and of other members, same data center first, until every
 * part of the quorum requirement is met.
 */
async function collectListings(
  context: ReplicationContext,
  primaries: readonly MemberIndex[],
  { need, request, deadlineMs, late }: ListingOptions,
): Promise<Listings | NoResponse> {
  const { clock, view } = context;
  const held = new Map<MemberIndex, ScannedKeys>();
  let isUndecided = false;
  const askSelf = async () => {
    const own = await localListing(context, request);
    if (own instanceof KvorumError) isUndecided ||= own === UNDECIDED_TRANSACTION;
    else held.set(view.self, own);
  };
  const askPeer = async (member: MemberIndex, endsOnSilence: boolean) => {
    const budgetMs = deadlineMs - clock.monotonicMs();
    const reply = await callPeer(context.peers, member, request, budgetMs, { endsOnSilence });
    if (reply.kind === 'scanned-keys') held.set(member, reply);
    else isUndecided ||= reportsUndecided(reply);
  };
  const inOrder = localFirst(view, primaries);
  const isCounted = (member: MemberIndex) => held.get(member)?.isRebuilding === undefined;
  const clauses = [...need];
  for (const clause of clauses) {
    const substitutes = listSubstitutes(clause);
    const eligible = inOrder.filter((member) => countsTowardClause(clause, view, member));
    const waiting = eligible.filter((member) => {
      return member !== view.self && !held.has(member) && view.isAlive(member);
    });
    const got = () => eligible.filter((member) => held.has(member) && isCounted(member)).length;
    const calls = new Map<MemberIndex, Promise<void>>();
    const track = (member: MemberIndex, call: Promise<void>) => {
      const tracked = call.finally(() => {
        calls.delete(member);
        late.delete(member);
      });
      calls.set(member, tracked);
    };
    const countTimely = () => [...calls.keys()].filter((member) => !late.has(member)).length;
    if (eligible.includes(view.self) && !held.has(view.self)) track(view.self, askSelf());
    while (got() < clause.needed) {
      while (waiting.length > 0 && got() + countTimely() < clause.needed) {
        const member = waiting.shift() as MemberIndex;
        track(member, askPeer(member, waiting.length > 0 || substitutes !== undefined));
      }
      if (calls.size === 0) break;
      const response = Promise.race(calls.values());
      // With R = 1, another replica might lack the writes of this node's clients.
      if (waiting.length === 0 || clause.needed === 1) await response;
      else if (await isLate(clock, response)) for (const member of calls.keys()) late.add(member);
    }
    if (got() >= clause.needed) continue;
    const rebuilding = [...held.keys()].filter((member) => !isCounted(member)).length;
    const keyspace = view.keyspace(request.keyspace, request.from.slot);
    // Replicas that are being rebuilt count under the same conditions as in
    // quorum/quorum-reader.ts.
    const haveAllResponded = eligible.every((member) => held.has(member));
    const remote = haveAllResponded && findRemoteClause(view, keyspace, primaries, clauses);
    if (remote) clauses.push(remote);
    if (haveAllResponded || mayCountRebuilding(rebuilding, keyspace)) continue;
    if (substitutes !== undefined && got() === clause.needed - 1) {
      clauses.push(...substitutes);
      continue;
    }
    const noResponse = { kind: 'no-answer', ...clause, got: got() } as const;
    if (isUndecided) return { ...noResponse, isUndecided };
    return rebuilding > 0 ? { ...noResponse, isRebuilding: true } : noResponse;
  }
  // A late response must not change the result.
  return new Map(held);
}

async function isLate(clock: Clock, call: Promise<void>): Promise<boolean> {
  const hasResponded = await waitAtMost(clock, HEDGE_MS, () => call.then(() => true));
  return !hasResponded;
}

/**
 * Asks one more primary if there is any, and returns the quorum of listings that differ in the
 * fewest keys. Any quorum has all acknowledged writes.
 */
async function replaceStaleListing(
  { clock, peers, view }: ReplicationContext,
  primaries: readonly MemberIndex[],
  { deadlineMs, held, late, need, request }: ListingOptions & { readonly held: Listings },
): Promise<ScannedKeys[]> {
  const original = [...held.values()];
  const spare = localFirst(view, primaries).find((member) => {
    if (member === view.self || held.has(member)) return false;
    if (late.has(member) || view.isSilent(member)) return false;
    return view.isAlive(member) && need.some((clause) => countsTowardClause(clause, view, member));
  });
  const all = [...held];
  if (spare !== undefined) {
    const budgetMs = deadlineMs - clock.monotonicMs();
    const reply = await callPeer(peers, spare, request, budgetMs, { endsOnSilence: true });
    if (reply.kind === 'scanned-keys') all.push([spare, reply]);
  }
  const quorums = [original];
  for (const omitted of held.keys()) {
    const rest = all.filter(([member, { isRebuilding }]) => member !== omitted && !isRebuilding);
    const members = rest.map(([member]) => member);
    if (isMetBy(need, members, view)) quorums.push(rest.map(([, listing]) => listing));
  }
  const bounds = { from: request.from, next: commonEnd(all.map(([, listing]) => listing)) };
  const counts = quorums.map((each) => countDisputed(versionsByKey(each, bounds), view.wallMs()));
  return quorums[counts.indexOf(Math.min(...counts))] as ScannedKeys[];
}

/**
 * Returns the local listing, or the error that prevents it. Other replicas must then
 * respond.
 */
async function localListing(
  context: ReplicationContext,
  request: ScanKeysRequest,
): Promise<ScannedKeys | KvorumError> {
  try {
    await context.replica.marks.whenListable(request);
    return await scanReplica(context, request);
  } catch (error) {
    if (error instanceof KvorumError) return error;
    throw error;
  }
}

interface LivenessOptions {
  readonly keyspace: Keyspace;
  readonly nowMs: number;
  keyExists(key: Buffer): Promise<boolean | NoResponse>;
}

/** Returns the keys that have a live value. The reads of disputed keys also repair them. */
async function liveKeys(
  found: readonly KeyVersions[],
  { keyExists, keyspace, nowMs }: LivenessOptions,
): Promise<Buffer[] | NoResponse> {
  // In an active-active keyspace, concurrent versions do not tell whether their merge is empty.
  const needsMerge = (each: KeyVersions) => keyspace.isActiveActive === true && isConcurrent(each);
  const live = found.filter((each) => needsMerge(each) || seemsLive(each, nowMs));
  const disputed = live.filter((each) => isMissingInAny(each) || needsMerge(each));
  const missing = new Set<Buffer>();
  let failure: NoResponse | undefined;
  await fanOut(disputed, CONCURRENT_READS_MAX, async ({ key }) => {
    const exists = failure ?? (await keyExists(key));
    if (exists === false) missing.add(key);
    else if (exists !== true) failure = exists;
  });
  return failure ?? live.map(({ key }) => key).filter((key) => !missing.has(key));
}

/**
 * Counts the live keys that some listing lacks. That replica may have missed the write, or may have
 * purged or skipped a tombstone. Only a read can decide this.
 */
function countDisputed(found: readonly KeyVersions[], nowMs: number): number {
  return found.filter((each) => isMissingInAny(each) && seemsLive(each, nowMs)).length;
}

function isMissingInAny({ versions }: KeyVersions): boolean {
  return versions.includes(undefined);
}

/** Whether no version has seen all the others. */
function isConcurrent({ versions }: KeyVersions): boolean {
  const contexts = versions.flatMap((version) => (version ? [version.context] : []));
  return !contexts.some((context) => contexts.every((other) => descends(context, other)));
}

function seemsLive({ versions }: KeyVersions, nowMs: number): boolean {
  const known = versions.filter((version) => version !== undefined);
  const merged = known.reduce((one, other) => mergeObjects(one, other));
  return hasLiveSibling(merged, nowMs);
}

function keysLiveOnAnyReplica(found: readonly KeyVersions[], nowMs: number): Buffer[] {
  const live = found.filter(({ versions }) => {
    return versions.some((version) => version && hasLiveSibling(version, nowMs));
  });
  return live.map(({ key }) => key);
}
