// A node that must rebuild all its slots, and a node that has the data, for the tests of transfers.

import { deepEqual, equal } from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { SimWorld } from '../../../sim/world/sim-host.ts';
import type { Clock, Timer } from '../../../src/base/host/host.ts';
import { ALL_SLOTS, SLOT_COUNT, type Slot } from '../../../src/base/ids.ts';
import { actorOf } from '../../../src/dynamo/causality/dot.ts';
import { decodeObject, encodeObject } from '../../../src/dynamo/causality/object-format.ts';
import { deadFrom } from '../../../src/dynamo/causality/siblings.ts';
import { DYING_MARK } from '../../../src/dynamo/local-data/entry-marks.ts';
import type { KeyAt } from '../../../src/dynamo/protocol/addressing.ts';
import { digestOf } from '../../../src/dynamo/protocol/key-digest.ts';
import { DEFAULT_KEYSPACE } from '../../../src/dynamo/protocol/keyspace.ts';
import type { Request } from '../../../src/dynamo/protocol/messages/messages.ts';
import { isPage, pageKey } from '../../../src/dynamo/protocol/page-keys.ts';
import { SlotTransfer } from '../../../src/dynamo/replication/transfer/slot-transfer.ts';
import { slotOf } from '../../../src/dynamo/ring/slot.ts';
import {
  type Entry,
  KeySpan,
  type ScanPortion,
  type ScanRange,
  StoredSpan,
} from '../../../src/parts/storage/engine.ts';
import { type EngineOptions, openEngine } from '../../../src/parts/storage/open-engine.ts';
import type { JobHost } from '../../../src/parts/storage/paced-job.ts';
import { OWNER } from '../storage/test-engine.ts';
import { Side } from './test-sides.ts';

export const KEYSPACE = DEFAULT_KEYSPACE;
export const WHOLE_KEYSPACE = { keyspace: KEYSPACE.number, ...ALL_SLOTS };
/** The actor of all writes that name no other. */
export const WRITER = actorOf(9, 1);

export interface Written {
  /** Writes this page in the slot of the key, instead of the key. */
  readonly page?: number;
  readonly node?: number;
  readonly counter?: number;
  readonly bytes?: number;
  readonly expiresAt?: number;
  readonly isTombstone?: boolean;
}

export class TransferScenario {
  readonly world: SimWorld;
  receiver!: Side;
  sender!: Side;
  transfer!: SlotTransfer;
  /** While this is set, flushes and compactions get only the least rate that they ask for. */
  isBusy = false;
  readonly #options: EngineOptions;

  private constructor(seed: number, options: EngineOptions) {
    this.world = new SimWorld(seed);
    this.#options = options;
  }

  static async open(options: EngineOptions = {}, seed = 1): Promise<TransferScenario> {
    const scenario = new TransferScenario(seed, options);
    scenario.sender = await scenario.#boot(1);
    await scenario.restartReceiver();
    return scenario;
  }

  /** Cuts the power of the receiver, and starts it again. */
  async restartReceiver(): Promise<void> {
    this.receiver = await this.#boot(0);
    this.receiver.meet(this.sender);
    this.sender.meet(this.receiver);
    await this.world.settle(this.receiver.context.rebuild.load());
    this.transfer = new SlotTransfer(this.receiver.context, { transferEntriesMin: 1 });
  }

  async #boot(self: number): Promise<Side> {
    const machine = this.world.node(`n${self}`);
    machine.crash();
    const host = machine.boot();
    const budget = this.#budgetOf(host.clock);
    const engine = await this.world.settle(openEngine({ ...host, budget }, OWNER, this.#options));
    return new Side(self, engine, host.clock);
  }

  #budgetOf(clock: Clock): NonNullable<JobHost['budget']> {
    return {
      pace: (_kind, job, leastPace) => {
        if (!this.isBusy || leastPace === undefined) return;
        let timer: Timer;
        const setPace = () => {
          job.setPace(leastPace());
          timer = clock.after(100, setPace);
        };
        const end = () => timer.cancel();
        setPace();
        job.done.then(end, end);
      },
    };
  }

  /** Merges a write into a side. The world must be running if the side has to wait. */
  async merge(side: Side, name: string, written: Written = {}): Promise<void> {
    const { counter = 1, bytes = 100, expiresAt = 0, isTombstone = false, node = 9 } = written;
    const dot = { actor: actorOf(node, 1), counter };
    const hash = createHash('shake256', { outputLength: isTombstone ? 0 : bytes });
    const value = hash.update(`${name} ${counter}`).digest();
    const sibling = { dot, time: 100 * counter + node, expiresAt, isTombstone, value };
    const object = encodeObject({ context: [dot], siblings: [sibling] });
    const merge = () =>
      side.replica.merge(KEYSPACE, keyAt(name, written.page), object, { source: 'other-nodes' });
    await side.context.stalls.run(object.length, merge);
  }

  put(side: Side, name: string, written?: Written): Promise<void> {
    return this.world.settle(this.merge(side, name, written));
  }

  async putMany(side: Side, prefix: string, count: number, written?: Written): Promise<void> {
    const putAll = async () => {
      for (let n = 0; n < count; n++) await this.merge(side, `${prefix}-${n}`, written);
    };
    await this.world.settle(putAll());
  }

  /** Erases a copy without a watermark, as the delivery of a hint does. */
  erase({ context, engine }: Side, entry: Entry): void {
    const { context: vector, siblings } = decodeObject(entry.value);
    const isLive = !isPage(entry) && siblings.some(({ isTombstone }) => !isTombstone);
    const digest = digestOf(context.digestSeed, entry, vector);
    const { keyspace, key, slot } = entry;
    engine.write([{ keyspace, slot, key, kind: 'removal', growth: isLive ? -1 : 0, digest }]);
  }

  async flush({ engine }: Side): Promise<void> {
    const sequence = engine.lastSequence();
    await this.world.pollUntil(() => engine.transfers.flushUpTo(sequence), 60_000);
  }

  run(): Promise<void> {
    return this.world.settle(this.transfer.run(), 600_000);
  }

  /** Calls `act` before the receiver sends a request, and sends it when `act` has finished. */
  beforeRequest(act: (request: Request) => unknown): void {
    const { peers } = this.receiver.context;
    const send = peers.sendRequest;
    peers.sendRequest = (members, call) => {
      void Promise.resolve(act(call.request)).then(() => send(members, call));
    };
  }

  async entries({ engine }: Side, marks?: number): Promise<Entry[]> {
    const entries: Entry[] = [];
    for (let range: ScanRange | undefined = WHOLE_KEYSPACE; range !== undefined;) {
      const limits = { entriesMax: 1_000, bytesMax: 2 ** 24, marks };
      const portion: ScanPortion = await this.world.settle(engine.scan(range, limits));
      entries.push(...portion.entries.map((each) => ({ ...each, value: Buffer.from(each.value) })));
      range = portion.next;
    }
    return entries;
  }

  /** Checks a side, and maps its keys to their counters and value lengths, such as "2+1 100". */
  async contents(side: Side): Promise<Record<string, string>> {
    const entries = await this.entries(side);
    await this.#checkLookUps(side, entries);
    checkTotals(side, entries);
    const listDying = (listed: readonly Entry[]) => {
      const dying = listed.filter(({ value }) => Number.isFinite(deadFrom(decodeObject(value))));
      return dying.map(nameOf);
    };
    deepEqual(listDying(await this.entries(side, DYING_MARK)), listDying(entries));
    return Object.fromEntries(entries.map((entry) => [nameOf(entry), describeSiblings(entry)]));
  }

  async #checkLookUps({ engine }: Side, entries: readonly Entry[]): Promise<void> {
    const found = new StoredSpan();
    const checkAll = async () => {
      for (const entry of entries) {
        deepEqual((await engine.get(entry))?.value, entry.value, nameOf(entry));
        const peeked = engine.peek(new KeySpan().of(entry), found);
        equal(
          peeked === 'on-disk' || (peeked === 'found' && found.view().equals(entry.value)),
          true,
        );
      }
    };
    await this.world.settle(checkAll());
  }
}

export function keyAt(name: string, page?: number): KeyAt {
  const slot = slotOf(Buffer.from(name));
  const key = page === undefined ? Buffer.from(name) : pageKey({ slot, id: 1, page });
  return { keyspace: KEYSPACE.number, slot, key };
}

function nameOf(at: KeyAt): string {
  return isPage(at) ? `${at.slot} ${at.key.toString('hex')}` : at.key.toString();
}

function describeSiblings({ value }: Entry): string {
  const { context, siblings } = decodeObject(value);
  const counters = context.map(({ counter }) => counter).join('+');
  return `${counters} ${siblings.map((each) => each.value.length).join()}`;
}

/** The counts and the digests of the engine must be those of the entries that it shows. */
function checkTotals({ context, engine }: Side, entries: readonly Entry[]): void {
  const counts = new Map<Slot, number>();
  const words = new Int32Array(2 * SLOT_COUNT);
  for (const entry of entries) {
    const object = decodeObject(entry.value);
    const { high, low } = digestOf(context.digestSeed, entry, object.context);
    words[2 * entry.slot]! ^= high;
    words[2 * entry.slot + 1]! ^= low;
    const isLive = !isPage(entry) && object.siblings.some(({ isTombstone }) => !isTombstone);
    if (isLive) counts.set(entry.slot, (counts.get(entry.slot) ?? 0) + 1);
  }
  const stored = engine.digests(KEYSPACE.number)?.words ?? new Int32Array(2 * SLOT_COUNT);
  equal(Buffer.from(stored.buffer).equals(Buffer.from(words.buffer)), true, 'a digest is wrong');
  for (const [slot, count] of counts) equal(engine.countOf(KEYSPACE.number, slot), count);
  const total = counts.values().reduce((sum, count) => sum + count, 0);
  equal(engine.countIn(WHOLE_KEYSPACE), total, 'a count is wrong');
}
