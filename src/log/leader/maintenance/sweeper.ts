// Finds pages that nothing refers to, and has the leader free them in small steps (sweep.ts). The
// first live primary of a slot does this. It learns of such pages in two ways:
//
// - A head is replaced in its copy, or an anchor changes. It then examines that collection at once.
// - It walks over all collections of a slot: after its start, when a head expires, and some time
//   after pages have changed. That finds what a crash, a failover or a stale copy has left behind.
//
// A walk over millions of pages takes minutes, so nothing waits for its end. Other slots are walked
// meanwhile, and each step examines its collections again, which may have expired, or whose freeing
// may have failed halfway.
//
// Each step is an entry of the log, behind which the writes of clients wait. While the cluster has
// clients, the steps of a large collection are therefore small.

import { KvorumError } from '../../../base/errors.ts';
import { fanOut } from '../../../base/fan-out.ts';
import { sleep, type Timer } from '../../../base/host/host.ts';
import { ALL_SLOTS, fromSlotIndex, toSlotIndex } from '../../../base/ids.ts';
import { decodeObject } from '../../../dynamo/causality/object-format.ts';
import { EMPTY_OBJECT } from '../../../dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { isStub } from '../../../dynamo/causality/stub.ts';
import { PAGE_MARK } from '../../../dynamo/local-data/entry-marks.ts';
import { listUsedSlots } from '../../../dynamo/local-data/local-keys.ts';
import type { KeyAt, SlotAt } from '../../../dynamo/protocol/addressing.ts';
import {
  type RunOnPages,
  SWEEP_STATES,
  type SweepState,
} from '../../../dynamo/protocol/messages/page-commands.ts';
import {
  ANCHOR,
  hashesOf,
  hashOfPage,
  isPage,
  keyAfterRun,
  keyBeforePages,
  type PageAt,
  pageAt,
  pageKey,
} from '../../../dynamo/protocol/page-keys.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { PageListener } from '../../../dynamo/replication/replica/copy-observers.ts';
import { type CollectionId, NO_PAGES } from '../../../parts/datatypes/envelope.ts';
import type { PageNumber } from '../../../parts/datatypes/tree/pages.ts';
import type { ScanLimits } from '../../../parts/storage/engine.ts';
import { bytesOfPage, decodeAnchor, headOf, idOf, isLoadSuperseded } from '../pages/anchor.ts';

const TICK_MS = 1_000;
/** Time from a change of pages, or from the node's start, to the next walk over a slot. */
const WALK_AFTER_MS = 30_000;
const WALKS_MAX = 8;
/** Maximum number of collections that are examined at once. */
const WORKERS_MAX = 32;
const SUSPECTS_MAX = 65_536;
const FREEING_STEP: ScanLimits = { entriesMax: 1_024, bytesMax: 1024 * 1024 };
/** The limits of one step of freeing pages while the work is paced in favor of clients. */
const PACED_STEP: ScanLimits = { entriesMax: 32, bytesMax: 128 * 1024 };
const WALKING_STEP: ScanLimits = { entriesMax: 32, bytesMax: 64 * 1024 };

interface Suspect extends SlotAt {
  readonly id: CollectionId;
}

export class Sweeper implements PageListener {
  readonly #context: ReplicationContext;
  readonly #submit: RunOnPages;
  /** The time of the next walk in milliseconds since 1970, by slot index. */
  readonly #dueMs = new Map<number, number>();
  readonly #suspects = new Map<string, Suspect>();
  /** The examinations in progress, by nameOf() a collection. */
  readonly #examinations = new Map<string, 'due' | 'begun'>();
  /** The slots whose walks have not begun, by slot index. */
  readonly #waitingWalks = new Map<number, SlotAt>();
  /** The index of each slot that is being walked. */
  readonly #runningWalks = new Set<number>();
  #workers = 0;
  /** Number of steps that have freed pages. */
  #steps = 0;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(context: ReplicationContext, submit: RunOnPages) {
    this.#context = context;
    this.#submit = submit;
  }

  start(): void {
    const { engine, replica, view } = this.#context;
    replica.observers.reportPagesTo(this);
    for (const { number: keyspace } of view.keyspaces) {
      const slots = listUsedSlots(engine, keyspace, ALL_SLOTS);
      for (const slot of slots) this.#walkLater({ keyspace, slot });
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  noteHead(at: KeyAt, before: StoredObject, after: StoredObject): void {
    const ids = after.siblings.map(idOf);
    for (const sibling of before.siblings) {
      const id = idOf(sibling);
      if (id !== NO_PAGES && !ids.includes(id)) this.#suspect(at, id);
      // An expired head may have lost its bytes, and with them its id.
      else if (sibling.isCollection && isStub(sibling)) this.#walkLater(at);
    }
    for (const [index, { expiresAt }] of after.siblings.entries()) {
      if (expiresAt !== 0 && ids[index] !== NO_PAGES) this.#walkAt(at, expiresAt);
    }
  }

  notePage(at: SlotAt, anchorOf: CollectionId | undefined): void {
    if (anchorOf !== undefined) this.#suspect(at, anchorOf);
    else if (!this.#dueMs.has(toSlotIndex(at))) this.#walkLater(at);
  }

  #suspect({ keyspace, slot }: SlotAt, id: CollectionId): void {
    const suspect = { keyspace, slot, id };
    this.#walkLater(suspect);
    if (!this.#isResponsible(suspect) || this.#suspects.size >= SUSPECTS_MAX) return;
    this.#suspects.set(nameOf(suspect), suspect);
    if (this.#workers < WORKERS_MAX) void this.#work();
  }

  #isResponsible({ keyspace, slot }: SlotAt): boolean {
    const { view } = this.#context;
    return (
      !this.#isClosed && view.firstLivePrimary(view.keyspace(keyspace, slot), slot) === view.self
    );
  }

  async #work(): Promise<void> {
    this.#workers += 1;
    // The rest of the entry that has caused the suspicion is applied first.
    await sleep(this.#context.clock, 0);
    for (const [name, suspect] of this.#suspects) {
      this.#suspects.delete(name);
      await this.#retryingLater(suspect, () => this.#examine(suspect));
    }
    this.#workers -= 1;
  }

  /** Leaves the work to the slot's next walk if it fails. */
  async #retryingLater(at: SlotAt, work: () => Promise<void>): Promise<void> {
    try {
      if (this.#isResponsible(at)) await work();
      else this.#walkLater(at);
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      this.#context.log.debug('pages not freed', { slot: at.slot, why: error.message });
      this.#walkLater(at);
    }
  }

  /** An examination in progress is repeated instead, so that no page is proposed twice at once. */
  async #examine(suspect: Suspect): Promise<void> {
    const name = nameOf(suspect);
    const isInProgress = this.#examinations.has(name);
    this.#examinations.set(name, 'due');
    if (isInProgress) return;
    try {
      while (this.#examinations.get(name) === 'due') {
        this.#examinations.set(name, 'begun');
        await this.#freeUnused(suspect);
      }
    } finally {
      this.#examinations.delete(name);
    }
  }

  /** Frees what the collection does not need, as far as the local copy shows that. */
  async #freeUnused(suspect: Suspect): Promise<void> {
    const { view } = this.#context;
    const { id, slot } = suspect;
    const anchor = await this.#copyOf(suspect, pageKey({ slot, id, page: ANCHOR }));
    const bytes = bytesOfPage(anchor);
    if (bytes === undefined) return await this.#freeAll(suspect, false);
    const { detached, keptUntilMs, key } = decodeAnchor(bytes);
    const object = await this.#copyOf(suspect, key);
    const head = headOf(object, id, view.erasableMs());
    if (head === undefined) {
      const isKept = view.wallMs() < keptUntilMs && !isLoadSuperseded(anchor, object);
      if (isKept) return this.#walkAt(suspect, keptUntilMs);
      return await this.#freeAll(suspect, true);
    }
    if (head.expiresAt !== 0) this.#walkAt(suspect, head.expiresAt);
    let isPaced = false;
    while (detached.length > 0) {
      if ((await this.#pace(isPaced, () => this.#step(suspect, []))) !== 'trimming') break;
      // Clients that keep writing to the collection could detach pages faster than paced steps.
      const current = headOf(await this.#copyOf(suspect, key), id, view.erasableMs());
      isPaced = this.#isPaced && current?.time === head.time;
    }
  }

  async #freeAll(suspect: Suspect, hasAnchor: boolean): Promise<void> {
    const { id, slot } = suspect;
    let mustAsk = hasAnchor;
    const [firstHash, lastHash] = hashesOf(slot, id);
    const freeAfter = async (key: Buffer, limits: ScanLimits) => {
      const found = await this.#scan(suspect, key, limits);
      const own = found.pages.filter((each) => each.id === id && each.page !== ANCHOR);
      const pages = own.filter(({ isFreed }) => !isFreed).map(({ page }) => page);
      const isNeeded = mustAsk || pages.length > 0;
      if (isNeeded && (await this.#step(suspect, pages)) !== 'freed') return undefined;
      mustAsk = false;
      return found.next;
    };
    // Most collections are small, and the pages of others follow them.
    let after = await freeAfter(keyBeforePages(slot, firstHash), WALKING_STEP);
    while (after !== undefined && hashOfPage(after) <= lastHash) {
      const from = after;
      const isPaced = this.#isPaced;
      after = await this.#pace(isPaced, () => freeAfter(from, isPaced ? PACED_STEP : FREEING_STEP));
    }
  }

  /** Freeing goes at full speed if it falls behind the deletes, or if writes wait for space. */
  get #isPaced(): boolean {
    const { engine, view } = this.#context;
    const isBehind = this.#workers === WORKERS_MAX;
    return view.hasClients() && !isBehind && engine.condition().state !== 'disk-full';
  }

  /** Even a step at full speed lets the sockets be read first. */
  async #pace<Result>(isPaced: boolean, step: () => Promise<Result>): Promise<Result> {
    const { budget, clock } = this.#context;
    if (isPaced) return await budget.run('pages', step);
    await sleep(clock, 0);
    return await step();
  }

  async #step(suspect: Suspect, pages: readonly PageNumber[]): Promise<SweepState | undefined> {
    const { id, keyspace, slot } = suspect;
    const command = { kind: 'pages', slot, task: { kind: 'sweep', id, pages } } as const;
    const result = this.#isResponsible(suspect) ? await this.#submit(keyspace, command) : undefined;
    const state = result && SWEEP_STATES[result[0] as number];
    if (state === 'freed' || state === 'trimming') this.#steps += 1;
    if (state !== 'freed') this.#walkLater(suspect);
    return state;
  }

  async #copyOf({ keyspace, slot }: SlotAt, key: Buffer): Promise<StoredObject> {
    const stored = await this.#context.engine.get({ keyspace, slot, key });
    return stored === undefined ? EMPTY_OBJECT : decodeObject(stored.value);
  }

  /** Returns the pages that follow the key `after`, and the key after which more may follow. */
  async #scan({ keyspace, slot }: SlotAt, after: Buffer, limits: ScanLimits) {
    const pages: (PageAt & { readonly key: Buffer; readonly isFreed: boolean })[] = [];
    if (this.#isClosed) return { pages, next: undefined };
    const range = { keyspace, fromSlot: slot, toSlot: slot, after };
    const { entries, next } = await this.#context.engine.scan(range, {
      ...limits,
      marks: PAGE_MARK,
    });
    for (const entry of entries) {
      const at = pageAt(entry);
      if (at === undefined) return { pages, next: undefined };
      pages.push({
        ...at,
        key: entry.key,
        isFreed: bytesOfPage(decodeObject(entry.value)) === undefined,
      });
    }
    // The scan may have ended among the erased keys of clients, which can be millions.
    const last = next?.after;
    return { pages, next: last !== undefined && isPage({ slot, key: last }) ? last : undefined };
  }

  #walkLater(at: SlotAt): void {
    this.#walkAt(at, this.#context.view.wallMs() + WALK_AFTER_MS);
  }

  #walkAt(at: SlotAt, dueMs: number): void {
    const number = toSlotIndex(at);
    this.#dueMs.set(number, Math.min(dueMs, this.#dueMs.get(number) ?? dueMs));
    this.#tickLater();
  }

  #tickLater(): void {
    if (this.#isClosed || this.#dueMs.size === 0) return;
    this.#timer ??= this.#context.clock.after(TICK_MS, () => this.#tick());
  }

  /** A slot stays due while another node is responsible, because that node may fail. */
  #tick(): void {
    const erasableMs = this.#context.view.erasableMs();
    for (const [number, dueMs] of this.#dueMs) {
      if (dueMs > erasableMs || this.#runningWalks.has(number)) continue;
      const at = fromSlotIndex(number);
      if (this.#isResponsible(at)) this.#waitingWalks.set(number, at);
      else this.#dueMs.set(number, erasableMs + WALK_AFTER_MS);
    }
    while (this.#waitingWalks.size > 0 && this.#runningWalks.size < WALKS_MAX)
      void this.#runWalks();
    this.#timer = undefined;
    this.#tickLater();
  }

  async #runWalks(): Promise<void> {
    for (const [number, at] of this.#waitingWalks) {
      this.#waitingWalks.delete(number);
      this.#dueMs.delete(number);
      this.#runningWalks.add(number);
      await this.#retryingLater(at, () => this.#walk(at));
      this.#runningWalks.delete(number);
    }
  }

  /** Examines each collection that has a page in the slot, and skips most of its pages. */
  async #walk(at: SlotAt): Promise<void> {
    const { budget, clock } = this.#context;
    let after: Buffer | undefined = keyBeforePages(at.slot);
    let limits = WALKING_STEP;
    while (after !== undefined) {
      const from: Buffer = after;
      const { next, pages } = await budget.run('page-search', () => this.#scan(at, from, limits));
      const fromMs = clock.monotonicMs();
      const steps = this.#steps;
      const ids = new Set(pages.filter(({ isFreed }) => !isFreed).map(({ id }) => id));
      await fanOut([...ids], WORKERS_MAX, (id) => this.#examine({ ...at, id }));
      const last = pages.at(-1);
      after = next !== undefined && last && ids.has(last.id) ? keyAfterRun(last.key) : next;
      // Freed pages cannot be skipped, because any page among them may have been left behind.
      limits = ids.size === 0 ? FREEING_STEP : WALKING_STEP;
      if (steps === this.#steps) budget.restAfter('page-search', clock.monotonicMs() - fromMs);
    }
  }
}

function nameOf(suspect: Suspect): string {
  return `${toSlotIndex(suspect)}:${suspect.id}`;
}
