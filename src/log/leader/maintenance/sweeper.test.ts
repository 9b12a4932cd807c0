// Tests that a long walk delays no other work of the sweeper. A cluster would need millions of
// members for such a walk, so the sweeper runs on an engine alone, with a leader that frees
// whatever it is asked to. sim/tests/log/leader/pages/pages.test.ts covers the real leader.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { OWNER, TestServer } from '../../../../test/support/storage/test-engine.ts';
import { KvorumError } from '../../../base/errors.ts';
import { sleep } from '../../../base/host/host.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { BackgroundBudget } from '../../../dynamo/admission/background-budget.ts';
import { NO_DEMAND } from '../../../dynamo/admission/client-weight.ts';
import { actorOf } from '../../../dynamo/causality/dot.ts';
import { encodeObject } from '../../../dynamo/causality/object-format.ts';
import { EMPTY_OBJECT, writeSibling } from '../../../dynamo/causality/siblings.ts';
import type { Sibling, StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { type PageCommand, SWEEP_STATES } from '../../../dynamo/protocol/messages/page-commands.ts';
import { ANCHOR, pageKey } from '../../../dynamo/protocol/page-keys.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { encodeEnvelope } from '../../../parts/datatypes/envelope.ts';
import type { Engine, ScanLimits, ScanRange } from '../../../parts/storage/engine.ts';
import { openEngine } from '../../../parts/storage/open-engine.ts';
import { encodeAnchor } from '../pages/anchor.ts';
import { Sweeper } from './sweeper.ts';

const keyspace = 0 as KeyspaceNumber;
const [LARGE_SLOT, OTHER_SLOT] = [7 as Slot, 8 as Slot];
const id = 1;
const KEY = Buffer.from('key');
const PAGES = 6_400;
/** With these gaps between page numbers, a walk takes 200 steps, as over 50,000 adjacent pages. */
const PAGE_STRIDE = 8;
const SCAN_MS = 2;
const OUTAGE_MS = 20;

function objectOf(value: Buffer | undefined, rest: Partial<Sibling> = {}): StoredObject {
  const facts = { dot: { actor: actorOf(1, 1), counter: 1 }, time: 1, expiresAt: 0 };
  const content = { isTombstone: value === undefined, value: value ?? Buffer.alloc(0) };
  return writeSibling(EMPTY_OBJECT, [], { ...facts, ...content, ...rest });
}

const headOf = (expiresAt = 0) => {
  return objectOf(encodeEnvelope({ id, head: Buffer.alloc(1) }), { isCollection: true, expiresAt });
};

class Scenario {
  readonly server = new TestServer();
  readonly #host = this.server.machine.boot();
  readonly budget = new BackgroundBudget(this.#host.clock);
  #engine!: Engine;
  #sweeper!: Sweeper;
  /** The pages of each slot that have not been freed. */
  readonly pages = new Map<Slot, Set<number>>();
  /** The number of the step from which the leader does not respond for OUTAGE_MS. */
  failingStep = 0;
  #outageUntilMs = 0;
  steps = 0;
  scans = 0;
  hasClients = false;

  /** Resolves when the walk over a large collection has taken `scans` steps. */
  static async walking(scans: number): Promise<Scenario> {
    const scenario = new Scenario();
    await scenario.#open();
    scenario.create(LARGE_SLOT, PAGES);
    await scenario.server.world.runUntil(() => scenario.scans >= scans, 120_000);
    return scenario;
  }

  async #open(): Promise<void> {
    const { clock, log } = this.#host;
    this.#engine = await this.server.settle(openEngine(this.#host, OWNER));
    const scan = async (range: ScanRange, limits: ScanLimits) => {
      this.scans += 1;
      await sleep(clock, SCAN_MS);
      return await this.#engine.scan(range, limits);
    };
    const engine = {
      scan,
      get: this.#engine.get.bind(this.#engine),
      condition: () => this.#engine.condition(),
    };
    const [wallMs, erasableMs] = [() => this.nowMs, () => this.nowMs];
    const view = {
      self: 0,
      firstLivePrimary: () => 0,
      keyspace: () => undefined,
      wallMs,
      erasableMs,
      hasClients: () => this.hasClients,
    };
    const { budget } = this;
    budget.protect(() => ({ ...NO_DEMAND, isRejecting: this.hasClients }));
    const context = { budget, clock, engine, log, view } as unknown as ReplicationContext;
    this.#sweeper = new Sweeper(context, (_, command) => this.#free(command));
  }

  get nowMs(): number {
    return Math.floor(this.server.world.nowMs);
  }

  create(slot: Slot, count: number): void {
    const pages = Array.from({ length: count }, (_, index) => 1 + index * PAGE_STRIDE);
    this.pages.set(slot, new Set([ANCHOR, ...pages]));
    this.#put(slot, KEY, headOf());
    this.#putPage(slot, ANCHOR, encodeAnchor({ key: KEY, keptUntilMs: 0, detached: [] }));
    for (const page of pages) this.#putPage(slot, page, KEY);
  }

  eraseClientKeys(slot: Slot, length: number): void {
    const keys = Array.from({ length }, (_, n) => Buffer.from(`erased ${n}`));
    this.#engine.write(keys.map((key) => ({ kind: 'removal', keyspace, slot, key, growth: 0 })));
  }

  replaceHead(slot: Slot, after: StoredObject): void {
    this.#put(slot, KEY, after);
    this.#sweeper.noteHead({ keyspace, slot, key: KEY }, headOf(), after);
  }

  /** Asserts that the slot's pages are freed long before the walk would have ended. */
  async expectFreed(slot: Slot): Promise<void> {
    const before = this.scans;
    await this.server.world.runUntil(() => this.pages.get(slot)?.size === 0, 600_000);
    equal(this.pages.get(slot)?.size, 0);
    ok(this.scans - before < 40, `freeing has taken ${this.scans - before} scans`);
  }

  async #free({ slot, task }: PageCommand): Promise<Buffer> {
    ok(task.kind === 'sweep');
    if (++this.steps === this.failingStep) this.#outageUntilMs = this.nowMs + OUTAGE_MS;
    await sleep(this.#host.clock, SCAN_MS);
    if (this.nowMs < this.#outageUntilMs) throw new KvorumError('NO_ANSWER', 'no leader', 'Retry.');
    for (const page of [ANCHOR, ...task.pages]) {
      if (this.pages.get(slot)?.delete(page)) this.#putPage(slot, page, undefined);
    }
    return Buffer.of(SWEEP_STATES.indexOf('freed'));
  }

  #putPage(slot: Slot, page: number, bytes: Buffer | undefined): void {
    this.#put(slot, pageKey({ slot, id, page }), objectOf(bytes));
    this.#sweeper.notePage({ keyspace, slot }, page === ANCHOR ? id : undefined);
  }

  #put(slot: Slot, key: Buffer, object: StoredObject): void {
    const value = encodeObject(object);
    this.#engine.write([{ kind: 'put', keyspace, slot, key, value, growth: 0 }]);
  }
}

for (const [failingStep, where] of [
  [1, 'behind'],
  [5, 'ahead of'],
] as const) {
  test(`freeing that fails ${where} a long walk goes on before the walk ends`, async () => {
    const scenario = await Scenario.walking(10);
    scenario.failingStep = failingStep;
    scenario.replaceHead(LARGE_SLOT, objectOf(undefined));
    await scenario.expectFreed(LARGE_SLOT);
  });
}

test('a collection that expires during its long walk is freed before the walk ends', async () => {
  const scenario = await Scenario.walking(10);
  scenario.replaceHead(LARGE_SLOT, headOf(scenario.nowMs + 100));
  await scenario.expectFreed(LARGE_SLOT);
});

test('a collection that expires during the long walk of another slot is freed', async () => {
  const scenario = await Scenario.walking(10);
  scenario.create(OTHER_SLOT, 10);
  scenario.replaceHead(OTHER_SLOT, headOf(scenario.nowMs + 100));
  await scenario.expectFreed(OTHER_SLOT);
});

test('each page of a deleted collection is proposed once', async () => {
  const scenario = await Scenario.walking(10);
  scenario.replaceHead(LARGE_SLOT, objectOf(undefined));
  await scenario.expectFreed(LARGE_SLOT);
  equal(scenario.steps, 1 + Math.ceil(PAGES / 1_024));
});

test('beside delayed clients, a large collection is freed in small steps with pauses', async () => {
  const scenario = await Scenario.walking(10);
  const { world } = scenario.server;
  scenario.hasClients = true;
  await world.runUntil(() => scenario.budget.restraint === 1, 60_000);
  scenario.replaceHead(LARGE_SLOT, objectOf(undefined));
  // Without pauses, this is the time of 100 steps.
  await world.runFor(100 * 2 * SCAN_MS);
  ok(scenario.steps <= 25, `${scenario.steps} steps`);
  await world.runUntil(() => scenario.pages.get(LARGE_SLOT)?.size === 0, 60_000);
  ok(scenario.steps >= PAGES / 32);
});

test('freeing a collection does not pass over the erased keys of its slot', async () => {
  const scenario = await Scenario.walking(0);
  scenario.create(OTHER_SLOT, 10);
  scenario.eraseClientKeys(OTHER_SLOT, 40_000);
  scenario.replaceHead(OTHER_SLOT, objectOf(undefined));
  await scenario.server.world.runFor(1_000);
  equal(scenario.pages.get(OTHER_SLOT)?.size, 0);
  ok(scenario.scans <= 3, `${scenario.scans} scans`);
});
