import { deepEqual, equal, notDeepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { SimRandom } from '../../../sim/world/sim-random.ts';
import { isThorough, seedsFrom } from '../../../test/support/inputs/test-repeats.ts';
import { at, EVERYTHING, TestServer } from '../../../test/support/storage/test-engine.ts';
import { hasCode } from '../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import {
  ChangeView,
  type Engine,
  type Entry,
  KeySpan,
  type Reader,
  type ScanPortion,
  type ScanRange,
  type SlotRange,
  type Snapshot,
  StoredSpan,
  type Written,
} from './engine.ts';
import type { Change, EngineKey, Growth } from './engine-key.ts';
import type { EngineOptions } from './open-engine.ts';

/** Limits so small that a few hundred writes reach all of them. */
const TINY: EngineOptions = {
  memtableBytesMax: 8 * 1024,
  segmentBytesMax: 16 * 1024,
  blockCacheBytes: 20 * 1024,
  batchBytesTarget: 2 * 1024,
  tableBytesTarget: 16 * 1024,
  largeValueBytes: 150,
  verifies: 'all',
};

const KEYSPACES = [0 as KeyspaceNumber, 3 as KeyspaceNumber];
const SLOTS = [0, 7, 500, 16_383];

/** The changes of one write, or a drop. */
type Operation = readonly Change[] | SlotRange;

interface ModelEntry {
  readonly value: string;
  readonly sequence: number;
}

interface Write {
  readonly sequence: number;
  readonly operation: Operation;
  readonly time: number;
}

/** All writes in order, from which the state at any sequence can be computed. */
class Model {
  readonly #writes: Write[] = [];
  readonly #now = new Map<string, ModelEntry>();

  write(write: Write): void {
    this.#writes.push(write);
    apply(this.#now, write.sequence, write.operation);
  }

  /** Forgets the writes after `sequence`, which a power cut has lost. */
  cutAfter(sequence: number): void {
    while ((this.#writes.at(-1)?.sequence ?? 0) > sequence) this.#writes.pop();
    this.#now.clear();
    for (const { sequence, operation } of this.#writes) apply(this.#now, sequence, operation);
  }

  newestTime(): number {
    return this.#writes.reduce((newest, { time }) => Math.max(newest, time), 0);
  }

  /** Returns the number of live keys in a slot, counted directly. */
  countOf(keyspace: KeyspaceNumber, slot: Slot): number {
    const range = { keyspace, fromSlot: slot, toSlot: slot };
    const held = [...this.#now].filter(([name]) => isIn(range, name));
    return held.filter(([, { value }]) => isLive(value)).length;
  }

  /** Sets the `growth` that each change would have if it were written next. */
  withGrowth(changes: readonly Change[]): Change[] {
    const state = this.state();
    const isThere = (change: Change) => isLive(state.get(nameOf(change))?.value);
    return changes.map((change) => {
      const before = isThere(change);
      apply(state, 0, [change]);
      return { ...change, growth: (Number(isThere(change)) - Number(before)) as Growth };
    });
  }

  state(): Map<string, ModelEntry> {
    return new Map(this.#now);
  }
}

function apply(state: Map<string, ModelEntry>, sequence: number, operation: Operation): void {
  if ('fromSlot' in operation) {
    const dropped = [...state.keys()].filter((name) => isIn(operation, name));
    for (const name of dropped) state.delete(name);
    return;
  }
  for (const change of operation) {
    const name = nameOf(change);
    if (change.kind === 'removal') state.delete(name);
    else state.set(name, { value: change.value.toString('latin1'), sequence });
  }
}

/** Half of the values are tombstones: they are stored, but do not count as live keys. */
function isLive(value: string | undefined): boolean {
  return value !== undefined && value < 'n';
}

function nameOf({ keyspace, slot, key }: EngineKey): string {
  return `${keyspace}/${String(slot).padStart(5, '0')} ${key.toString('latin1')}`;
}

function isIn({ keyspace, fromSlot, toSlot }: SlotRange, name: string): boolean {
  const [, ofKeyspace, slot] = /^(\d)\/(\d+) /.exec(name) ?? [];
  return Number(ofKeyspace) === keyspace && Number(slot) >= fromSlot && Number(slot) <= toSlot;
}

/** Moves the key and value into one larger buffer, as they would be in a client request. */
function embedInRequest(change: ChangeView): ChangeView {
  const { key, value } = change;
  const bytes = Buffer.concat([Buffer.from('SET '), key.view(), Buffer.from(' '), value.view()]);
  key.pointAt(bytes, 4, key.length);
  value.pointAt(bytes, 5 + key.length, value.length);
  return change;
}

/** Returns the expected result of a scan of `range`, as text. */
function expected(state: ReadonlyMap<string, ModelEntry>, range: ScanRange): string[] {
  const { after: key, fromSlot: slot } = range;
  const from = key === undefined ? '' : nameOf({ ...range, slot, key });
  return [...state]
    .filter(([name]) => name > from && isIn(range, name))
    .sort(([one], [other]) => (one < other ? -1 : 1))
    .map(([name, { value, sequence }]) => `${name} ${value} ${sequence}`);
}

class Run {
  readonly #server: TestServer;
  readonly #random: SimRandom;
  readonly #model = new Model();
  readonly #snapshots: { snapshot: Snapshot; state: ReadonlyMap<string, ModelEntry> }[] = [];
  #engine: Engine | undefined;
  #acknowledged = 0;
  readonly seen = {
    ...{ flushes: 0, compactions: 0, deepest: 0, bytesMoved: 0 },
    ...{ crashes: 0, refused: 0, drops: 0, puts: 0, putsRefused: 0 },
    peeked: { found: 0, absent: 0, 'on-disk': 0 },
  };
  readonly #view = new ChangeView();
  readonly #peekedKey = new KeySpan();
  readonly #found = new StoredSpan();

  constructor(seed: number) {
    this.#server = new TestServer(seed);
    this.#random = new SimRandom(`engine ${seed}`);
  }

  async steps(count: number): Promise<void> {
    this.#engine = await this.#server.restart(TINY);
    for (let step = 0; step < count; step++) await this.#step();
    await this.#reopen();
    for (const keyspace of KEYSPACES) {
      await this.#scan(this.#open, this.#model.state(), { ...EVERYTHING, keyspace });
    }
  }

  get #open(): Engine {
    return this.#engine as Engine;
  }

  async #step(): Promise<void> {
    const roll = this.#random.between(0, 999);
    if (roll < 590) return this.#write();
    if (roll < 600) return this.#drop();
    if (roll < 725) return this.#peek();
    if (roll < 850) return this.#get(this.#open, this.#model.state());
    if (roll < 860) return this.#checkSummary();
    if (roll < 890) return this.#scan(this.#open, this.#model.state(), this.#range());
    if (roll < 900) return this.#takeSnapshot();
    if (roll < 940) return this.#readSnapshot();
    if (roll < 995) return this.#server.world.runFor(this.#random.between(0, 5));
    if (roll < 998) return this.#crash();
    return this.#reopen();
  }

  async #write(): Promise<void> {
    const length = this.#random.pick([1, 1, 1, 2, 5]);
    const changes = this.#model.withGrowth(Array.from({ length }, () => this.#change()));
    const time = this.#random.between(0, 2 ** 50);
    await this.#submit(
      changes,
      time,
      () => this.#put(changes, time) ?? this.#open.write(changes, time),
    );
  }

  /**
   * Writes a single change with put() half of the time. Returns undefined if write() must be used
   * instead.
   */
  #put([change, ...others]: readonly Change[], time: number): Written | undefined {
    if (change === undefined || others.length > 0 || this.#random.chance(0.5)) return undefined;
    const engine = this.#open;
    const sequence = engine.put(embedInRequest(this.#view.of(change)), time);
    this.seen[sequence === 0 ? 'putsRefused' : 'puts'] += 1;
    return sequence === 0 ? undefined : { sequence, durable: engine.whenDurable(sequence) };
  }

  async #drop(): Promise<void> {
    const { after: _, ...range } = this.#range();
    await this.#submit(range, 0, () => this.#open.drop(range));
    this.seen.drops += 1;
  }

  async #submit(operation: Operation, time: number, make: () => Written): Promise<void> {
    try {
      const { sequence, durable } = make();
      this.#model.write({ sequence, operation, time });
      const noted = durable.then(() => {
        this.#acknowledged = Math.max(this.#acknowledged, sequence);
      });
      if (this.#random.chance(0.2)) await this.#server.settle(noted);
    } catch (error) {
      ok(hasCode(error, 'OVERLOADED'), String(error));
      this.seen.refused += 1;
      await this.#server.world.runFor(20);
    }
  }

  #change(): Change {
    const at = this.#at();
    if (this.#random.chance(0.25)) return { ...at, kind: 'removal', growth: 0 };
    const length = this.#random.chance(0.02) ? 5_000 : this.#random.between(0, 200);
    const letter = String.fromCharCode(97 + this.#random.between(0, 25));
    return { ...at, kind: 'put', value: Buffer.from(letter.repeat(length)), growth: 0 };
  }

  #at(): EngineKey {
    return { ...at(this.#key(), this.#slot()), keyspace: this.#random.pick(KEYSPACES) };
  }

  #key(): string {
    return `k${this.#random.between(0, 150)}`;
  }

  #slot(): number {
    return this.#random.pick(SLOTS);
  }

  async #get(
    reader: Reader,
    state: ReadonlyMap<string, ModelEntry>,
    at = this.#at(),
  ): Promise<void> {
    const found = await this.#settled(reader.get(at));
    const shown = found && { value: found.value.toString('latin1'), sequence: found.sequence };
    deepEqual(shown, state.get(nameOf(at)), nameOf(at));
  }

  /** Compares peek() with the model, falling back to get() if the key is on disk. */
  async #peek(): Promise<void> {
    const at = this.#at();
    const found = this.#found;
    const peeked = this.#open.peek(this.#peekedKey.of(at), found);
    this.seen.peeked[peeked] += 1;
    if (peeked === 'on-disk') return this.#get(this.#open, this.#model.state(), at);
    const value = found.view().toString('latin1');
    const shown = peeked === 'found' ? { value, sequence: found.sequence } : undefined;
    deepEqual(shown, this.#model.state().get(nameOf(at)), nameOf(at));
  }

  #range(): ScanRange {
    const [one, other] = [this.#slot(), this.#slot()];
    return {
      keyspace: this.#random.pick(KEYSPACES),
      fromSlot: Math.min(one, other) as Slot,
      toSlot: Math.max(one, other) as Slot,
      ...(this.#random.chance(0.5) ? { after: Buffer.from(this.#key()) } : {}),
    };
  }

  async #scan(
    reader: Reader,
    state: ReadonlyMap<string, ModelEntry>,
    whole: ScanRange,
  ): Promise<void> {
    const prefix = this.#random.chance(0.5) ? this.#key().slice(0, this.#random.between(1, 4)) : '';
    const limits = {
      entriesMax: this.#random.pick([1, 7, 40, 300]),
      bytesMax: 20_000,
      prefix: Buffer.from(prefix),
      copiesLazily: this.#random.chance(0.5),
    };
    const entries: Entry[] = [];
    for (let range: ScanRange | undefined = whole; range !== undefined;) {
      const portion: ScanPortion = await this.#settled(reader.scan(range, limits));
      ok(portion.entries.length <= limits.entriesMax);
      notDeepEqual(portion.next, range, 'a portion makes progress');
      entries.push(...portion.entries);
      range = portion.next;
    }
    const shown = entries.map((entry) => {
      return `${nameOf(entry)} ${entry.value.toString('latin1')} ${entry.sequence}`;
    });
    const hasPrefix = (line: string) => line.split(' ')[1]?.startsWith(prefix);
    deepEqual(shown, expected(state, whole).filter(hasPrefix));
  }

  #takeSnapshot(): void {
    if (this.#snapshots.length === 3) this.#snapshots.shift()?.snapshot.release();
    this.#snapshots.push({ snapshot: this.#open.snapshot(), state: this.#model.state() });
  }

  async #readSnapshot(): Promise<void> {
    if (this.#snapshots.length === 0) return;
    const { snapshot, state } = this.#random.pick(this.#snapshots);
    await this.#get(snapshot, state);
    if (this.#random.chance(0.2)) await this.#scan(snapshot, state, this.#range());
  }

  async #reopen(): Promise<void> {
    this.#collectStats();
    for (const { snapshot } of this.#snapshots.splice(0)) snapshot.release();
    await this.#server.settle(this.#open.close());
    await this.#openAgain();
  }

  async #crash(): Promise<void> {
    this.#collectStats();
    this.seen.crashes += 1;
    this.#snapshots.splice(0);
    await this.#openAgain();
  }

  async #openAgain(): Promise<void> {
    this.#engine = await this.#server.restart(TINY);
    const durable = this.#open.durableSequence();
    ok(durable >= this.#acknowledged, `${durable} of ${this.#acknowledged} acknowledged writes`);
    this.#model.cutAfter(durable);
    this.#acknowledged = durable;
    this.#checkSummary();
  }

  #checkSummary(): void {
    for (const keyspace of KEYSPACES) {
      for (const slot of SLOTS as Slot[]) {
        equal(this.#open.countOf(keyspace, slot), this.#model.countOf(keyspace, slot));
      }
    }
    equal(this.#open.newestTime(), this.#model.newestTime());
  }

  #collectStats(): void {
    const stats = this.#open.stats();
    const { flushes, compactions, tablesPerLevel, backgroundFailures } = stats;
    this.seen.bytesMoved += stats.valueBytesMoved;
    this.seen.flushes += flushes;
    this.seen.compactions += compactions;
    this.seen.deepest = Math.max(this.seen.deepest, tablesPerLevel.length - 1);
    equal(backgroundFailures, 0);
  }

  async #settled<T>(answer: T | Promise<T>): Promise<T> {
    return answer instanceof Promise ? this.#server.settle(answer) : answer;
  }
}

const STEPS = isThorough ? 10_000 : 4_000;

for (const seed of seedsFrom(1, 1)) {
  test(`${STEPS} steps on all levels agree with a model, seed ${seed}`, async () => {
    const run = new Run(seed);
    await run.steps(STEPS);
    const { flushes, crashes, compactions, deepest, drops, bytesMoved } = run.seen;
    const seen = JSON.stringify(run.seen);
    ok(flushes > STEPS / 200 && crashes > STEPS / 2_000, seen);
    ok(compactions > 5 && deepest > 0 && drops > STEPS / 200 && bytesMoved > 0, seen);
    const { puts, putsRefused, peeked } = run.seen;
    ok(puts > 200 && putsRefused > 1, JSON.stringify(run.seen));
    ok(Math.min(...Object.values(peeked)) > 5, JSON.stringify(run.seen));
  });
}
