// Finds out whether a keyspace is small enough for a request to gather it (partitioner.ts). The
// storage engine knows no size by keyspace, and a count of keys says nothing about large values and
// collections. So every live node scans its copies, and stops when they alone exceed the limit.
//
//   ask-server   u8 40 │ u8 keyspace   → varint bytes │ varint slots of which the node has copies

import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { type Clock, sleep } from '../../host/host.ts';
import type { Reader, ScanPage, ScanRange } from '../../storage/engine.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { ServerLink } from '../server-link.ts';

const SIZE_REQUEST = 40;
/** Enough for a busy node to scan a million small keys. */
const SCAN_MS_MAX = 10_000;
const SCAN_PAGE_LIMITS = { entriesMax: 1_000, bytesMax: 1024 * 1024, skipsCorrupt: true };
/**
 * A result is reused for this multiple of the time that its scan took, so that clients which keep
 * getting the error for a large keyspace cost a node little.
 */
const REUSE_FACTOR = 30;

interface KeyspaceSizesDependencies {
  readonly map: ClusterMap;
  readonly clock: Clock;
  readonly engine: Reader;
  readonly servers: ServerLink;
  /** The size up to which a keyspace is small. */
  readonly bytesMax: number;
}

/** The copies that one node has of a keyspace. */
interface LocalSize {
  readonly bytes: number;
  readonly slots: number;
}

interface Scan {
  readonly size: Promise<LocalSize>;
  /** The monotonic time until which the result is reused. */
  validUntilMs: number;
}

export class KeyspaceSizes {
  readonly #dependencies: KeyspaceSizesDependencies;
  readonly #scans = new Map<KeyspaceNumber, Scan>();

  constructor(dependencies: KeyspaceSizesDependencies) {
    this.#dependencies = dependencies;
    dependencies.servers.setKindHandler(SIZE_REQUEST, async (request) => {
      const keyspace = new ByteReader(request.subarray(1)).u8() as KeyspaceNumber;
      return encodeSize(await this.#measureLocally(keyspace));
    });
  }

  get bytesMax(): number {
    return this.#dependencies.bytesMax;
  }

  /**
   * Estimates the stored bytes of one copy of the keyspace from the nodes that respond. Above
   * `bytesMax` the result is only a lower bound. Resolves with undefined if no node with copies has
   * responded. Rejects with the errors of Engine.scan.
   */
  async measure(keyspace: KeyspaceNumber): Promise<number | undefined> {
    const [own, responses = []] = await Promise.all([
      this.#measureLocally(keyspace),
      this.#dependencies.servers.broadcast(Buffer.of(SIZE_REQUEST, keyspace), {
        budgetMs: SCAN_MS_MAX,
      }),
    ]);
    const sizes = [own, ...responses.map(decodeSize)].filter(({ slots }) => slots > 0);
    if (sizes.length === 0) return undefined;
    const bytes = sizes.map((size) => size.bytes);
    const copies = sizes.reduce((sum, { slots }) => sum + slots, 0) / SLOT_COUNT;
    return Math.max(...bytes, bytes.reduce((sum, each) => sum + each) / copies);
  }

  #measureLocally(keyspace: KeyspaceNumber): Promise<LocalSize> {
    const { clock } = this.#dependencies;
    const startMs = clock.monotonicMs();
    const known = this.#scans.get(keyspace);
    if (known !== undefined && startMs < known.validUntilMs) return known.size;
    const size = this.#scan(keyspace).finally(() => {
      const endMs = clock.monotonicMs();
      scan.validUntilMs = endMs + REUSE_FACTOR * (endMs - startMs);
    });
    const scan: Scan = { size, validUntilMs: Number.POSITIVE_INFINITY };
    this.#scans.set(keyspace, scan);
    return size;
  }

  async #scan(keyspace: KeyspaceNumber): Promise<LocalSize> {
    const { bytesMax, clock, engine, map } = this.#dependencies;
    const slots = map.topology.heldBy(map.keyspace(keyspace), map.self).size;
    const toSlot = (SLOT_COUNT - 1) as Slot;
    let range: ScanRange | undefined = { keyspace, fromSlot: 0 as Slot, toSlot };
    let bytes = 0;
    while (range !== undefined && bytes <= bytesMax) {
      const page: ScanPage = await engine.scan(range, SCAN_PAGE_LIMITS);
      for (const { key, value } of page.entries) bytes += key.length + value.length;
      range = page.next;
      // A page that is in memory needs no I/O, so the requests of clients would not get their turn.
      if (range !== undefined) await sleep(clock, 0);
    }
    return { bytes, slots };
  }
}

function encodeSize({ bytes, slots }: LocalSize): Buffer {
  const w = new ByteWriter();
  w.varint(bytes);
  w.varint(slots);
  return w.view();
}

/** Throws BAD_BYTES. */
function decodeSize(response: Buffer): LocalSize {
  const r = new ByteReader(response);
  return { bytes: r.varint(), slots: r.varint() };
}
