// Picks a random key for RANDOMKEY in three steps: a node and then a slot, both weighted by their
// numbers of keys, and then a key from a sample of the slot (storage/key-sample.ts). The cost does
// not depend on the number of keys. Only one replica is asked, so the caller must confirm the key.

import { ByteReader } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import { type Random, sleep } from '../../../base/host/host.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import type { SlotSet } from '../../../base/slot-set.ts';
import { readVersion } from '../../../dynamo/causality/object-format.ts';
import { hasLiveSibling } from '../../../dynamo/causality/siblings.ts';
import { countLocalKeys } from '../../../dynamo/local-data/local-keys.ts';
import type { KeyAt, MemberIndex, SlotAt } from '../../../dynamo/protocol/addressing.ts';
import type { Request } from '../../../dynamo/protocol/messages/messages.ts';
import { keyAfterPages, keyBeforePages } from '../../../dynamo/protocol/page-keys.ts';
import { callPeer } from '../../../dynamo/protocol/peers.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { scanRandomSpan } from '../../../dynamo/replication/replica/live-index/live-scan.ts';
import { KeySpan, type SampledKey, StoredSpan } from '../../../parts/storage/engine.ts';

/** Several runs even out the difference between blocks with few and with many keys. */
const RUNS_PER_SAMPLE = 16;
/** These limits are reached only where nearly all entries are deleted or expired. */
const LOOKUPS_PER_SAMPLE = 64;
const SAMPLES_PER_SLOT = 16;
const SLOTS_MAX = 4;

/** Returns a random key of the slots, or undefined if sampling finds no live key. */
export async function pickKey(
  context: ReplicationContext,
  keyspace: KeyspaceNumber,
  among: SlotSet,
): Promise<Buffer | undefined> {
  const { peers, random, requestMs, view } = context;
  const ask = (member: MemberIndex, request: Request) => {
    return callPeer(peers, member, request, requestMs, { endsOnSilence: true });
  };
  const countKeys = async ({ member, slots }: MemberSlots) => {
    if (member === view.self) return countLocalKeys(context, keyspace, slots);
    const reply = await ask(member, { kind: 'count-keys', keyspace, slots: slots.toBits() });
    return reply.kind === 'count' ? reply.count : 0;
  };
  const assigned = assignSlots(context, keyspace, among);
  const counts = assigned.length === 1 ? [1] : await Promise.all(assigned.map(countKeys));
  const index = pickWeighted(random, counts);
  if (index === undefined) return undefined;
  const { member, slots } = assigned[index] as MemberSlots;
  if (member === view.self) return await pickLocalKey(context, keyspace, slots);
  const reply = await ask(member, { kind: 'pick-key', keyspace, slots: slots.toBits() });
  return reply.kind === 'picked-key' ? reply.key : undefined;
}

interface MemberSlots {
  readonly member: MemberIndex;
  readonly slots: SlotSet;
}

/** Assigns each slot to one live primary, beginning with this node. */
function assignSlots(
  { view }: ReplicationContext,
  number: KeyspaceNumber,
  among: SlotSet,
): MemberSlots[] {
  const keyspace = view.keyspace(number);
  const assigned: MemberSlots[] = [];
  let left = among;
  for (let offset = 0; offset < view.memberCount && left.size > 0; offset++) {
    const member = (view.self + offset) % view.memberCount;
    if (!view.isAlive(member)) continue;
    const held = view.slotsWhere((slot) => view.primaries(keyspace, slot).includes(member));
    const slots = left.intersection(held);
    if (slots.size > 0) assigned.push({ member, slots });
    left = left.without(slots);
  }
  return assigned;
}

/** Like pickKey(), in this node's replica. Returns undefined if the disk cannot be read. */
export async function pickLocalKey(
  context: ReplicationContext,
  keyspace: KeyspaceNumber,
  slots: SlotSet,
): Promise<Buffer | undefined> {
  const { engine, liveIndex, random } = context;
  const hasIndex = liveIndex.isUsedFor(keyspace);
  const counts = new Float64Array(SLOT_COUNT);
  for (const { fromSlot, toSlot } of slots.spans()) {
    for (let slot = fromSlot; slot <= toSlot; slot++) {
      counts[slot] = hasIndex
        ? estimateLiveKeys(context, keyspace, slot)
        : Math.max(0, engine.countOf(keyspace, slot));
    }
  }
  try {
    for (let tries = 0; tries < SLOTS_MAX; tries++) {
      const slot = pickWeighted(random, counts) as Slot | undefined;
      if (slot === undefined) break;
      const at = { keyspace, slot };
      const key = (await pickInSpans(context, at)) ?? (await pickInSlot(context, at));
      if (key !== undefined) return key;
      counts[slot] = 0;
    }
    return undefined;
  } catch (error) {
    if (error instanceof KvorumError) return undefined;
    throw error;
  }
}

/** The count of the engine includes expired keys until they are purged. */
function estimateLiveKeys(
  { engine, liveIndex }: ReplicationContext,
  keyspace: KeyspaceNumber,
  slot: Slot,
): number {
  const count = engine.countOf(keyspace, slot);
  if (count <= 0) return 0;
  return Math.min(count, liveIndex.spansOf(keyspace, slot)?.list.weight ?? count);
}

/** Picks a key with the live index, where a sample of the slot would consist of dead keys. */
async function pickInSpans(context: ReplicationContext, at: SlotAt): Promise<Buffer | undefined> {
  const { random, view } = context;
  for (let samples = 0; samples < SAMPLES_PER_SLOT; samples++) {
    const scanning = scanRandomSpan(context, at);
    if (scanning === undefined) break;
    const { entries } = await scanning;
    const live = entries.filter(({ value }) => hasLiveValue(value, view.wallMs()));
    if (live.length > 0) return live[random.u32() % live.length]?.key;
  }
  return undefined;
}

async function pickInSlot(context: ReplicationContext, at: SlotAt): Promise<Buffer | undefined> {
  const { clock, engine, random } = context;
  const excluded = { after: keyBeforePages(at.slot), before: keyAfterPages(at.slot) };
  for (let samples = 0; samples < SAMPLES_PER_SLOT; samples++) {
    const sample = await engine.sample({ ...at, excluded, runs: RUNS_PER_SAMPLE, random });
    // With so few entries the sample covers the slot, and a second sample would be the same.
    const isTinySlot = sample.length < RUNS_PER_SAMPLE / 2;
    for (let lookups = 0; lookups < LOOKUPS_PER_SAMPLE && sample.length > 0; lookups++) {
      const { key, sequence } = sample.splice(random.u32() % sample.length, 1)[0] as SampledKey;
      if (await isLiveEntry(context, { ...at, key }, sequence)) return key;
    }
    if (isTinySlot) break;
    await sleep(clock, 0);
  }
  return undefined;
}

/** Only the newest entry of a key counts, so that a key with many writes is not preferred. */
async function isLiveEntry(
  { engine, view }: ReplicationContext,
  at: KeyAt,
  sequence: number,
): Promise<boolean> {
  const span = new StoredSpan();
  const isInMemory = engine.peekPrefix(new KeySpan().of(at), span) === 'found';
  const stored = isInMemory
    ? { value: span.view(), sequence: span.sequence }
    : await engine.get(at);
  if (stored?.sequence !== sequence) return false;
  return hasLiveValue(stored.value, view.wallMs());
}

export function hasLiveValue(object: Buffer, nowMs: number): boolean {
  return hasLiveSibling(readVersion(new ByteReader(object)), nowMs);
}

/** Returns an index with a probability in proportion to its weight; undefined if all are zero. */
function pickWeighted(random: Random, weights: ArrayLike<number>): number | undefined {
  let total = 0;
  for (let index = 0; index < weights.length; index++) total += weights[index] as number;
  let left = (random.u32() / 2 ** 32) * total;
  for (let index = 0; index < weights.length; index++) {
    left -= weights[index] as number;
    if (left < 0) return index;
  }
  return undefined;
}
