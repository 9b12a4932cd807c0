// Adds a received or loaded table to the local replica, while writes go on. The result is as if
// each object had been merged into its local copy:
//
// - An absent key gets the object. The sender has already merged it with this node's watermark.
// - A key that this node has keeps its copy, because the table lies below all other data. The
//   object is merged into that copy in the usual way, and is left out of the table's totals.
//
// The second group has the writes that have arrived during the transfer. Passes over the local
// entries find them, each pass since the previous one. During the last pass and the change of the
// manifest, writes to the table's slots wait, because they would be counted against an absent key.

import { ByteReader } from '../../../base/bytes.ts';
import { fanOut } from '../../../base/fan-out.ts';
import { sleep } from '../../../base/host/host.ts';
import type { Entry, ScanPortion, ScanRange, SlotRange } from '../../../parts/storage/engine.ts';
import type { TransferRange } from '../../../parts/storage/table-transfer.ts';
import { readVersion } from '../../causality/object-format.ts';
import { deadFrom } from '../../causality/siblings.ts';
import { EXPIRING_FIELDS_MARK, PAGE_MARK } from '../../local-data/entry-marks.ts';
import type { NodeEngine, ReceivedTable } from '../../local-data/node-engine.ts';
import type { KeyAt } from '../../protocol/addressing.ts';
import { digestOf } from '../../protocol/key-digest.ts';
import type { SlotWatermark } from '../../protocol/messages/purge-messages.ts';
import { isPage } from '../../protocol/page-keys.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { TableSlot } from '../replica/copy-observers.ts';
import { expiryBucketOf, NO_BUCKET } from '../replica/expiry/expiry-buckets.ts';
import type { TableEntries } from '../replica/slot-writer.ts';
import type { SlotContents, TableContents } from './table-contents.ts';

const SCAN_LIMITS = { entriesMax: 64, bytesMax: 256 * 1024, isPrefixEnough: true };
const MERGE_CONCURRENCY = 16;
/** Writes begin to wait after a pass with so few entries. */
const FEW_ENTRIES = 100;
/** The last pass does not wait for the budget, but lets other requests run at this interval. */
const LAST_PASS_STEP_MS = 10;
/** Number of slots whose flags are written in one turn. */
const FLAGS_PER_TURN = 256;

export interface VerifiedTable {
  readonly table: ReceivedTable;
  readonly source: TableEntries;
  /** The keys that the table covers. */
  readonly range: TransferRange;
  readonly contents: TableContents;
  /** The result of listWatermarks() with which the sender has merged the objects. */
  readonly watermarks: readonly SlotWatermark[];
  /** Whether this node still needs the slots. */
  isWanted(): boolean;
  /** Is called for each object of the table whose key this node has. */
  onShared?(local: Entry, object: Buffer): void;
}

/** An object of the table whose key this node has. */
interface SharedKey {
  readonly local: Entry;
  readonly object: Buffer;
}

/** Returns the contexts of the absent keys, for the slots that have a watermark. */
export function listWatermarks(
  { watermarks }: ReplicationContext,
  { keyspace, fromSlot, toSlot }: SlotRange,
): SlotWatermark[] {
  const listed: SlotWatermark[] = [];
  for (let slot = fromSlot; slot <= toSlot; slot++) {
    const watermark = watermarks.watermarkOf({ keyspace, slot });
    if (watermark.length > 0) listed.push({ slot, watermark });
  }
  return listed;
}

/** Yields the entries of a range in portions. Of a large value, they may have only the version. */
export async function* scanRange(
  engine: NodeEngine,
  range: TransferRange,
  changes?: { readonly changedSince: number },
): AsyncGenerator<readonly Entry[], void> {
  const limits = { ...SCAN_LIMITS, ...changes };
  for (let rest: ScanRange | undefined = range; rest !== undefined;) {
    const { entries, next }: ScanPortion = await engine.scan(rest, limits);
    yield entries;
    const isBeyond = next?.fromSlot === range.toSlot && next.after && range.last;
    rest = isBeyond && (next.after as Buffer).compare(range.last) >= 0 ? undefined : next;
  }
}

export class TableIngestion {
  readonly #context: ReplicationContext;
  readonly #received: VerifiedTable;
  readonly #slots: ReadonlyMap<number, SlotContents>;
  /** The keys that have been left out of the totals. */
  readonly #leftOut = new Set<string>();
  /** For each slot, how many of these keys are in each bucket of expiry times. */
  readonly #leftOutExpiries = new Map<number, Map<number, number>>();
  /** The passes have seen all writes up to this sequence. */
  #seenUpTo = 0;

  constructor(context: ReplicationContext, received: VerifiedTable) {
    this.#context = context;
    this.#received = received;
    this.#slots = new Map(received.contents.slots.map((sums) => [sums.slot, { ...sums }]));
  }

  /** Resolves with whether the table was added. Rejects with the errors of the engine. */
  async run(): Promise<boolean> {
    const { engine, fieldExpirer, replica, view } = this.#context;
    const { contents, range } = this.#received;
    replica.hybridClock.observeCopy(view.keyspace(range.keyspace), contents.time);
    if (contents.ownDot !== undefined) replica.learnContext([contents.ownDot]);
    const late: SharedKey[] = [];
    try {
      await this.#writeFlags();
      // A compaction could discard a removal that a pass has seen.
      const isAdded = await engine.transfers.withoutCompactions(async () => {
        await this.#catchUp();
        return this.#received.isWanted() && (await this.#install(late));
      });
      if (isAdded) await this.#mergeAll(late);
      return isAdded;
    } finally {
      for (const { slot } of contents.slots)
        fieldExpirer.endExpecting({ keyspace: range.keyspace, slot });
    }
  }

  /** Repeats the passes as long as they get shorter. */
  async #catchUp(): Promise<void> {
    const { budget } = this.#context;
    for (
      let before = Number.POSITIVE_INFINITY;
      before > FEW_ENTRIES && this.#received.isWanted();
    ) {
      const seen = await this.#pass(async (shared) => {
        await this.#mergeAll(shared);
        await budget.turn('transfer');
      });
      if (seen > before / 2) return;
      before = seen;
    }
  }

  /**
   * Blocks writes to the range, runs the last pass and installs the table. Keys that the pass finds
   * both locally and in the table are added to `late`, to be merged afterwards.
   */
  async #install(late: SharedKey[]): Promise<boolean> {
    const { clock, replica } = this.#context;
    const { range, source, table } = this.#received;
    const hold = replica.holdWrites(range);
    try {
      await hold.whenIdle;
      let steppedMs = clock.monotonicMs();
      await this.#pass(async (shared) => {
        late.push(...shared);
        if (clock.monotonicMs() - steppedMs < LAST_PASS_STEP_MS) return;
        await sleep(clock, 0);
        steppedMs = clock.monotonicMs();
      });
      return await replica.slots.install(table, {
        source,
        slots: this.#describeSlots(),
        totals: { keyspace: range.keyspace, slots: [...this.#slots.values()], time: replica.time },
        isWanted: () => this.#received.isWanted() && this.#haveSameWatermarks(),
        onStuck: hold.fail,
      });
    } finally {
      hold.release();
    }
  }

  /** Finds the new keys that are in the table too. Resolves with the number of entries it saw. */
  async #pass(onPortion: (shared: SharedKey[]) => Promise<void>): Promise<number> {
    const { engine } = this.#context;
    const { range } = this.#received;
    const changedSince = this.#seenUpTo;
    this.#seenUpTo = engine.lastSequence();
    let seen = 0;
    for await (const entries of scanRange(engine, range, { changedSince })) {
      const shared: SharedKey[] = [];
      for (const local of entries) {
        const object = await this.#leaveOut(local);
        if (object === undefined) continue;
        shared.push({ local, object });
        this.#received.onShared?.(local, object);
      }
      await onPortion(shared);
      seen += entries.length;
    }
    return seen;
  }

  /** Takes the table's object of a key out of the totals, and returns it unless that was done. */
  async #leaveOut(at: KeyAt): Promise<Buffer | undefined> {
    const name = `${at.slot} ${at.key.toString('latin1')}`;
    const sums = this.#slots.get(at.slot);
    if (sums === undefined || this.#leftOut.has(name)) return undefined;
    const object = await this.#received.table.get(at);
    if (object === undefined) return undefined;
    this.#leftOut.add(name);
    const version = readVersion(new ByteReader(object));
    const { high, low } = digestOf(this.#context.digestSeed, at, version.context);
    sums.high ^= high;
    sums.low ^= low;
    if (deadFrom(version) > 0 && !isPage(at)) sums.count -= 1;
    const bucket = expiryBucketOf(version);
    if (bucket !== NO_BUCKET) {
      const counts = this.#leftOutExpiries.getOrInsert(at.slot, new Map());
      counts.set(bucket, (counts.get(bucket) ?? 0) + 1);
    }
    return object;
  }

  async #mergeAll(shared: readonly SharedKey[]): Promise<void> {
    const { replica, stalls, view } = this.#context;
    const { source, table } = this.#received;
    const { sequence } = table.order;
    await fanOut(shared, MERGE_CONCURRENCY, async ({ local, object }) => {
      const { keyspace, key, slot } = local;
      const at = { keyspace, slot, key };
      const merge = () => replica.merge(view.keyspace(keyspace, slot), at, object, { source });
      await stalls.run(object.length, merge);
      // A compaction keeps the entry with the higher sequence.
      if (local.sequence < sequence)
        await stalls.run(key.length, () => replica.renew(at, sequence));
    });
  }

  #haveSameWatermarks(): boolean {
    const { range, watermarks } = this.#received;
    const before = watermarks.filter(({ slot }) => slot <= range.toSlot);
    const current = listWatermarks(this.#context, range);
    const isSame = ({ slot, watermark }: SlotWatermark, index: number) => {
      return before[index]?.slot === slot && before[index].watermark === watermark;
    };
    return current.length === before.length && current.every(isSame);
  }

  /** Stores the flags by which a start finds the slots with expiring data. */
  async #writeFlags(): Promise<void> {
    const { budget, dead, fieldExpirer } = this.#context;
    const { contents, range } = this.#received;
    const { keyspace } = range;
    const flagged = contents.slots.filter(({ dyingCount, marks }) => {
      return dyingCount > 0 || (marks & EXPIRING_FIELDS_MARK) !== 0;
    });
    for (const [index, { deadFromMs, dyingCount, marks, slot }] of flagged.entries()) {
      if (index % FLAGS_PER_TURN === 0) await budget.turn('transfer');
      if (dyingCount > 0) dead.noteUnindexed({ keyspace, slot }, deadFromMs, dyingCount);
      if ((marks & EXPIRING_FIELDS_MARK) !== 0) fieldExpirer.expectTable({ keyspace, slot });
    }
  }

  /** Returns what the table adds to its slots, without the keys that are merged one by one. */
  #describeSlots(): TableSlot[] {
    return this.#received.contents.slots.map(
      ({ deadFromMs, dyingCount, expiries, marks, slot }) => ({
        slot,
        hasPages: (marks & PAGE_MARK) !== 0,
        deadFromMs: dyingCount > 0 ? deadFromMs : undefined,
        expiries: this.#withoutLeftOut(slot, expiries),
      }),
    );
  }

  #withoutLeftOut(slot: number, expiries: readonly number[]): readonly number[] {
    const counts = this.#leftOutExpiries.get(slot);
    if (counts === undefined) return expiries;
    return expiries.filter((bucket) => {
      const count = counts.get(bucket) ?? 0;
      counts.set(bucket, count - 1);
      return count <= 0;
    });
  }
}
