// Reads pages of a string from the local copies, for a reader on this node or on another node.
//
// A string that is being edited has a new head by the time its pages are read. So the reply has
// the present head, and the pages that have changed since the reader's head. They were written
// moments ago and are in memory, so they are read at one instant, and no writer starves a reader.

import { decodeEnvelope, isPagedString } from '../../../parts/datatypes/envelope.ts';
import { childrenOf, PagedString } from '../../../parts/datatypes/strings/paged-string.ts';
import { decodeObject } from '../../causality/object-format.ts';
import type { NodeEngine } from '../../local-data/node-engine.ts';
import { loadPages, readPage } from '../../local-data/string-pages.ts';
import type {
  PageCopy,
  StringPagesReply,
  StringPagesRequest,
} from '../../protocol/messages/string-messages.ts';
import type { ReplicationContext } from '../replica/context.ts';

/** Limits the changed pages of a reply to 4 MiB. The reader asks for the others. */
const CHANGED_PAGES_MAX = 1024;

/** Rejects with the errors of the engine. */
export async function readStringPages(
  { engine, replica, view }: ReplicationContext,
  request: StringPagesRequest,
): Promise<StringPagesReply> {
  const copies = await loadPages(engine, request, request.pages);
  const settling = replica.tentative.whenSettled(request);
  const reading = engine.get(request);
  const stored = reading instanceof Promise ? await reading : reading;
  if (stored === undefined) return { kind: 'string-pages', object: undefined, copies };
  copies.push(...(await readChangedPages(engine, request, stored.value)));
  // A page is durable in the log before it becomes a copy, but the key may have a plain write.
  await replica.whenDurable(view.keyspace(request.keyspace), stored);
  const object = replica.tentative.merge(request, stored.value, (await settling) ?? []);
  return { kind: 'string-pages', object, copies };
}

/** Does not pause unless a page is on disk. */
async function readChangedPages(engine: NodeEngine, request: StringPagesRequest, object: Buffer) {
  const copies: PageCopy[] = [];
  const nodes = decodeObject(object)
    .siblings.filter(isPagedString)
    .map(({ value }) => decodeEnvelope(value))
    .filter(({ id }) => id === request.id)
    .map(({ head }) => new PagedString(head).root);
  for (const node of nodes) {
    for (const [page, revision] of childrenOf(node)) {
      if (revision <= request.revision) continue;
      if (copies.length === CHANGED_PAGES_MAX) return copies;
      const reading = readPage(engine, request, page);
      const stored = reading instanceof Promise ? await reading : reading;
      if (stored === undefined) continue;
      copies.push({ page, object: stored.value });
      for (const { value } of decodeObject(stored.value).siblings) nodes.push(value);
    }
  }
  return copies;
}
