// Responds to `list-slots`, which lists keys by slot, hash and key. A node of release 0.2.0 sends
// that request until it has had a frame from each live primary. This release always lists keys in
// byte order (keyspace/listing/replica-scan.ts), because here each page reads the whole slot.

import { ByteReader } from '../../base/bytes.ts';
import { crc32 } from '../../base/checksum.ts';
import { readVersion } from '../../causality/object-format.ts';
import { type Clock, sleep } from '../../host/host.ts';
import type { ListedKey, Listing, SlotsRequest } from '../../protocol/messages/messages.ts';
import type { KeyPosition } from '../../protocol/request.ts';
import type { Engine, Entry, ScanRange } from '../../storage/engine.ts';
import { scanClientKeys } from './client-keys.ts';
import type { ReplicationContext } from './context.ts';

const SCAN_PAGE_OPTIONS = { entriesMax: 1_000, bytesMax: 1024 * 1024 };

/**
 * Limits of one response, regardless of the requested count, because it must fit into one
 * inter-node frame.
 */
const COUNT_MAX = 10_000;
const KEY_BYTES_MAX = 1024 * 1024;

/** The scan yields to the event loop after this many milliseconds. */
const STEP_MS = 4;

/** Lists the keys that this node has. Keys with the same hash are always on the same page. */
export async function listInHashOrder(
  context: ReplicationContext,
  request: SlotsRequest,
): Promise<Listing> {
  const listing = await listEntries(context, request);
  const toSlot = listing.next?.slot ?? request.toSlot;
  const listed = { fromSlot: request.from.slot, toSlot };
  const isRebuilding = context.rebuild.slotsIn(request.keyspace).within(listed).size > 0;
  return isRebuilding ? { ...listing, isRebuilding } : listing;
}

async function listEntries(
  { engine, clock }: ReplicationContext,
  request: SlotsRequest,
): Promise<Listing> {
  const limit = Math.max(1, Math.min(request.count, COUNT_MAX));
  const entries: ListedKey[] = [];
  let bytes = 0;
  for await (const { found, next } of keysBySlot(engine, clock, request, limit)) {
    for (const candidate of found) {
      const position = { slot: candidate.entry.slot, hash: candidate.hash };
      const isFull = entries.length >= limit || bytes >= KEY_BYTES_MAX;
      if (isFull && !isSame(position, entries.at(-1))) {
        return { kind: 'listing', entries, next: position };
      }
      entries.push(listedKey(candidate));
      bytes += candidate.entry.key.length;
    }
    if (next !== undefined) return { kind: 'listing', entries, next };
  }
  return { kind: 'listing', entries, next: undefined };
}

interface Candidate {
  readonly hash: number;
  readonly entry: Entry;
}

interface SlotKeys {
  /**
   * The keys with the smallest hashes, in order, beginning at the start position of the request.
   */
  readonly found: readonly Candidate[];
  /** Position of the first omitted key, or undefined if no key was omitted. */
  readonly next: KeyPosition | undefined;
}

/** Yields the keys slot by slot, without empty slots. */
async function* keysBySlot(
  engine: Engine,
  clock: Clock,
  request: SlotsRequest,
  limit: number,
): AsyncGenerator<SlotKeys> {
  const { keyspace, from, toSlot } = request;
  let range: ScanRange | undefined = { keyspace, fromSlot: from.slot, toSlot };
  let smallest: SmallestHashes | undefined;
  let steppedMs = clock.monotonicMs();
  while (range !== undefined) {
    const page = await scanClientKeys(engine, range, SCAN_PAGE_OPTIONS);
    for (const entry of page.entries) {
      if (smallest?.slot !== entry.slot) {
        if (smallest !== undefined) yield smallest.keys();
        smallest = new SmallestHashes(entry.slot, limit);
      }
      const hash = crc32(entry.key);
      if (entry.slot !== from.slot || hash >= from.hash) smallest.add({ hash, entry });
    }
    range = page.next;
    if (clock.monotonicMs() - steppedMs < STEP_MS) continue;
    await sleep(clock, 0);
    steppedMs = clock.monotonicMs();
  }
  if (smallest !== undefined) yield smallest.keys();
}

/** Keeps the keys of a slot with the smallest hashes. Keys with equal hashes stay together. */
class SmallestHashes {
  readonly slot: Entry['slot'];
  readonly #limit: number;
  #candidates: Candidate[] = [];
  /** The smallest hash that was dropped. */
  #smallestOmitted = Number.POSITIVE_INFINITY;

  constructor(slot: Entry['slot'], limit: number) {
    this.slot = slot;
    this.#limit = limit;
  }

  add(candidate: Candidate): void {
    if (candidate.hash >= this.#smallestOmitted) return;
    this.#candidates.push(candidate);
    if (this.#candidates.length > 4 * this.#limit) this.#trim();
  }

  keys(): SlotKeys {
    this.#trim();
    const hash = this.#smallestOmitted;
    const next = hash === Number.POSITIVE_INFINITY ? undefined : { slot: this.slot, hash };
    return { found: this.#candidates, next };
  }

  #trim(): void {
    const sorted = this.#candidates.sort(byHash);
    let kept = Math.min(this.#limit, sorted.length);
    while (kept < sorted.length && sorted[kept]?.hash === sorted[kept - 1]?.hash) kept += 1;
    const leftOut = sorted[kept];
    if (leftOut === undefined) return;
    this.#smallestOmitted = leftOut.hash;
    this.#candidates = sorted.slice(0, kept);
  }
}

function listedKey({ hash, entry }: Candidate): ListedKey {
  const version = readVersion(new ByteReader(entry.value));
  return { slot: entry.slot, hash, key: entry.key, version };
}

function byHash(a: Candidate, b: Candidate): number {
  return a.hash - b.hash || Buffer.compare(a.entry.key, b.entry.key);
}

function isSame(a: KeyPosition, b: KeyPosition | undefined): boolean {
  return b !== undefined && a.slot === b.slot && a.hash === b.hash;
}
