// Completes a quorum read that has found the head of a paged string. It needs neither a leader nor
// a majority: the head determines the revision of each page, so one copy of a page is enough. The
// local copies usually have all pages. Others come from the other replicas.
//
// Replicas keep no old pages. If the key has been written meanwhile, the read therefore continues
// with the newer object and the pages that it has already (page-responder.ts). That object was the
// key's value at some time during the read.
//
// A replica that has a head without its pages cannot serve the string alone, not even in an older
// version. So a read repairs this node only if it has all pages, or if the local head is current.

import { KvorumError } from '../../../base/errors.ts';
import { fanOut } from '../../../base/fan-out.ts';
import { sleep } from '../../../base/host/host.ts';
import {
  type CollectionId,
  decodeEnvelope,
  idOfValue,
  isPagedString,
} from '../../../parts/datatypes/envelope.ts';
import type { ByteRange } from '../../../parts/datatypes/strings/excerpt.ts';
import {
  PagedString,
  type PageLookup,
  revisionOf,
  StringBuilder,
} from '../../../parts/datatypes/strings/paged-string.ts';
import type { PageNumber } from '../../../parts/datatypes/tree/pages.ts';
import { decodeObject, encodeObject } from '../../causality/object-format.ts';
import { positionIn } from '../../causality/position.ts';
import { isLive, newestLive, subsumes } from '../../causality/siblings.ts';
import type { Sibling, StoredObject } from '../../causality/stored-object.ts';
import { peekPages } from '../../local-data/string-pages.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { localFirst } from '../../protocol/cluster-view.ts';
import { mergeCopies } from '../../protocol/keyspace.ts';
import { TOKEN_COUNT } from '../../protocol/messages/collection-chunks.ts';
import {
  type PageCopy,
  REQUESTED_PAGES_MAX,
  type StringPagesReply,
  type StringPagesRequest,
} from '../../protocol/messages/string-messages.ts';
import { ANCHOR, pageKey } from '../../protocol/page-keys.ts';
import { callPeer } from '../../protocol/peers.ts';
import type { LocatedKey } from '../quorum/located-key.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { readStringPages } from './page-responder.ts';

/** After this time the next replica is asked too, so that no hung node or disk stops a read. */
const HEDGE_AFTER_MS = 200;
/** A replica may be in the middle of applying an entry, so all are asked again after a pause. */
const PASSES_MAX = 5;
const PAUSE_MS = 50;

export interface AssemblyOptions extends Pick<LocatedKey, 'keyspace' | 'at'> {
  readonly ranges?: readonly ByteRange[] | undefined;
  readonly deadlineMs: number;
}

interface RevisedPage {
  readonly revision: number;
  readonly node: Buffer;
}

export function hasPagedString({ siblings }: StoredObject): boolean {
  return siblings.some(isPagedString);
}

export class StringAssembly {
  readonly #context: ReplicationContext;
  readonly #options: AssemblyOptions;
  #object: StoredObject;
  /** The local copy of the key, once this node has replied. */
  #ownObject: StoredObject | undefined;
  /** The pages that another replica has supplied, by their id and number. */
  readonly #fetched = new Map<string, PageCopy & { readonly id: CollectionId }>();
  /** The newest version of each page that has arrived. */
  readonly #pages = new Map<CollectionId, Map<PageNumber, RevisedPage>>();
  readonly #builders = new Map<CollectionId, StringBuilder>();
  /** The latest position in the log at which each anchor that has arrived was written. */
  readonly #anchorPositions = new Map<CollectionId, number>();
  /** Counts the newer pages and objects that have arrived. */
  #progress = 0;
  readonly #outstanding = new Set<MemberIndex>();

  constructor(context: ReplicationContext, object: StoredObject, options: AssemblyOptions) {
    this.#context = context;
    this.#object = object;
    this.#options = options;
  }

  /**
   * Returns the object with bytes in the place of each head; an expired head gets none. It
   * must not be stored. Returns undefined if no reachable replica has one of the pages, or if a
   * flush has ended the string.
   */
  async run(): Promise<StoredObject | undefined> {
    const { clock, view } = this.#context;
    let unasked = this.#listSources();
    for (let passes = 1; ;) {
      const nowMs = view.wallMs();
      if (this.#isFlushed(nowMs)) return undefined;
      const request = this.#nextRequest(nowMs);
      if (request === undefined) {
        this.#repair().catch(this.#noteFailure);
        return this.#assemble(nowMs);
      }
      if (clock.monotonicMs() >= this.#options.deadlineMs) return undefined;
      const member = unasked[0];
      if (member === undefined) {
        if (this.#outstanding.size === 0 && ++passes > PASSES_MAX) return undefined;
        await sleep(clock, PAUSE_MS);
        unasked = this.#listSources();
        continue;
      }
      const progress = this.#progress;
      await this.#askBriefly(member, request);
      if (this.#progress === progress || this.#outstanding.has(member)) unasked.shift();
      else {
        passes = 1;
        // A member that supplies only new edits must not keep the others from being asked.
        if (this.#nextRequest(nowMs)?.pages[0] === request.pages[0]) unasked.push(unasked.shift()!);
      }
    }
  }

  #listSources(): MemberIndex[] {
    const { view } = this.#context;
    const { at, keyspace } = this.#options;
    const replicas = localFirst(view, view.replicas(keyspace, at.slot));
    const rankOf = (member: MemberIndex) =>
      member === view.self ? 0 : view.isAlive(member) ? 1 : 2;
    return replicas
      .filter((member) => !this.#outstanding.has(member))
      .sort((a, b) => rankOf(a) - rankOf(b));
  }

  /** Copies the pages that are at hand, and returns the request for the first of the others. */
  #nextRequest(nowMs: number): StringPagesRequest | undefined {
    const { at } = this.#options;
    for (const sibling of this.#object.siblings) {
      if (!isPagedString(sibling) || !isLive(sibling, nowMs)) continue;
      const { head, id } = decodeEnvelope(sibling.value);
      const string = new PagedString(head);
      const pages = this.#builderOf(id, string).fill(this.#lookupOf(id), REQUESTED_PAGES_MAX);
      if (pages.length < REQUESTED_PAGES_MAX && this.#lacksAnchor(id)) pages.push(ANCHOR);
      if (pages.length === 0) continue;
      return { ...at, kind: 'read-string-pages', id, revision: revisionOf(string.root), pages };
    }
    return undefined;
  }

  /** An edit during a flush leaves a head and some pages behind (leader/pages/flushed-heads.ts). */
  #isFlushed(nowMs: number): boolean {
    const newest = newestLive(this.#object, nowMs);
    if (newest === undefined || !isPagedString(newest)) return false;
    // The id is the position at which the string got its pages, unless it was restored.
    const id = idOfValue(newest.value);
    return id > TOKEN_COUNT && id <= this.#flushedPosition;
  }

  /** Only its anchor shows that a string was restored after the last flush. */
  #lacksAnchor(id: CollectionId): boolean {
    if (id > TOKEN_COUNT) return false;
    const flushed = this.#flushedPosition;
    return flushed > 0 && (this.#anchorPositions.get(id) ?? 0) <= flushed;
  }

  get #flushedPosition(): number {
    return positionIn(this.#context.watermarks.keyspaceWatermarkOf(this.#options.at.keyspace));
  }

  #assemble(nowMs: number): StoredObject {
    const siblings = this.#object.siblings.flatMap((sibling): Sibling[] => {
      if (!isPagedString(sibling)) return [sibling];
      if (!isLive(sibling, nowMs))
        return [{ ...sibling, value: Buffer.alloc(0), isCollection: undefined }];
      const bytes = (this.#builders.get(idOfValue(sibling.value)) as StringBuilder).finish();
      return [{ ...sibling, ...bytes, isCollection: undefined }];
    });
    return { context: this.#object.context, siblings };
  }

  #builderOf(id: CollectionId, string: PagedString): StringBuilder {
    const builder = this.#builders.get(id) ?? new StringBuilder(string, this.#options.ranges);
    this.#builders.set(id, builder);
    builder.follow(string);
    return builder;
  }

  #lookupOf(id: CollectionId): PageLookup {
    const { keyspace, slot } = this.#options.at;
    const peek = peekPages(this.#context.engine, { keyspace, slot, id });
    const pages = this.#pages.get(id);
    return (page, revision) => {
      const found = pages?.get(page);
      return found?.revision === revision ? found.node : peek(page, revision);
    };
  }

  /** Resolves when the member has replied or is late. A late reply still counts. */
  #askBriefly(member: MemberIndex, request: StringPagesRequest): Promise<void> {
    return new Promise((resolve, reject) => {
      const timer = this.#context.clock.after(HEDGE_AFTER_MS, resolve);
      this.#ask(member, request)
        .finally(() => timer.cancel())
        .then(resolve, reject);
    });
  }

  async #ask(member: MemberIndex, request: StringPagesRequest): Promise<void> {
    const { clock, peers, view } = this.#context;
    const budgetMs = this.#options.deadlineMs - clock.monotonicMs();
    this.#outstanding.add(member);
    try {
      const reply = await (member === view.self
        ? readStringPages(this.#context, request)
        : callPeer(peers, member, request, budgetMs));
      if (reply.kind === 'string-pages') this.#add(member, request.id, reply);
    } catch (error) {
      this.#noteFailure(error);
    } finally {
      this.#outstanding.delete(member);
    }
  }

  readonly #noteFailure = (error: unknown): void => {
    if (!(error instanceof KvorumError)) throw error;
    this.#context.log.debug('pages of a string not read or repaired', { why: error.message });
  };

  #add(member: MemberIndex, id: CollectionId, { copies, object }: StringPagesReply): void {
    const isOwn = member === this.#context.view.self;
    for (const copy of copies) {
      for (const sibling of decodeObject(copy.object).siblings) {
        if (!this.#addPage(id, copy.page, sibling)) continue;
        this.#progress += 1;
        if (!isOwn) this.#fetched.set(`${id}:${copy.page}`, { ...copy, id });
      }
    }
    if (object === undefined) return;
    const theirs = decodeObject(object);
    if (isOwn) this.#ownObject = theirs;
    if (subsumes(this.#object, theirs)) return;
    this.#object = mergeCopies(this.#options.keyspace, this.#object, theirs);
    this.#progress += 1;
  }

  /** Returns whether this is the newest version of the page so far. */
  #addPage(id: CollectionId, page: PageNumber, { dot, value: node }: Sibling): boolean {
    if (page === ANCHOR) {
      if (dot.counter <= (this.#anchorPositions.get(id) ?? 0)) return false;
      this.#anchorPositions.set(id, dot.counter);
      return true;
    }
    const pages = this.#pages.get(id) ?? new Map<PageNumber, RevisedPage>();
    // A freed page has no cells, and thereby the revision 0.
    const revision = revisionOf(node);
    if (revision <= (pages.get(page)?.revision ?? 0)) return false;
    this.#pages.set(id, pages.set(page, { revision, node }));
    return true;
  }

  async #repair(): Promise<void> {
    const { replica, view } = this.#context;
    const { at, keyspace, ranges } = this.#options;
    const object = this.#object;
    const isCurrent = this.#ownObject !== undefined && subsumes(this.#ownObject, object);
    if (!isCurrent && ranges !== undefined) return;
    if (!view.primaries(keyspace, at.slot).includes(view.self)) return;
    const options = { source: 'other-nodes' } as const;
    await fanOut([...this.#fetched.values()], REQUESTED_PAGES_MAX, async (copy) => {
      const key = pageKey({ slot: at.slot, id: copy.id, page: copy.page });
      await replica.merge(keyspace, { ...at, key }, copy.object, options);
    });
    if (!isCurrent) await replica.merge(keyspace, at, encodeObject(object), options);
  }
}
