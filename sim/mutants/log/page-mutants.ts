// Mutants of the storage of collections. Mutants with an `oracle` are the canaries of
// runs/tree-run.ts.

import type { Mutant } from '../mutant.ts';

const CACHE = 'src/leader/pages/hot-pages.ts';
const FLUSHED = 'src/leader/pages/flushed-heads.ts';
const SWEEP = 'src/leader/maintenance/sweep.ts';
const SWEEPER = 'src/leader/maintenance/sweeper.ts';
const PAGES = 'src/leader/write-set/write-set-pages.ts';

export const PAGE_MUTANTS: readonly Mutant[] = [
  {
    name: 'COPY shares a page that is edited in place',
    file: 'src/commands/access/collection-keys.ts',
    text: 'stableBytes(source.read(number))',
    becomes: 'source.read(number)',
  },
  {
    name: 'a batch edits the nodes of an earlier batch in place',
    file: 'src/datatypes/tree/dirty-nodes.ts',
    text: 'node.owner === this;',
    becomes: 'node.owner !== undefined;',
  },
  {
    name: 'a reply views a node that is edited in place',
    file: 'src/datatypes/tree/dirty-nodes.ts',
    text: 'if (!isDirty(node)) return',
    becomes: 'if (node) return',
  },
  {
    name: 'an undone command keeps its edits in place',
    file: 'src/leader/write-set/write-set.ts',
    text: 'this.dirtyNodes.undoTo(editCount);',
    becomes: '',
  },
  {
    name: 'a half-saved collection is opened again',
    file: 'src/leader/write-set/write-set.ts',
    text: 'this.#halfSaved?.has(id)',
    becomes: 'false',
  },
  {
    name: 'a discarded run undoes the edits of a transaction that still runs',
    file: 'src/leader/write-set/write-set.ts',
    text: 'its nodes.\n    this.dirtyNodes.keepEdits();',
    becomes: 'its nodes.',
  },
  {
    name: 'a leader does not have the pages of earlier terms checked',
    file: 'src/leader/execution/batch-reads.ts',
    text: 'if (!isTrusted || !this.isOwnWrite(record))',
    becomes: 'if (!record.isPage && (!isTrusted || !this.isOwnWrite(record)))',
  },
  {
    name: 'a leader uses the cached pages of an earlier leadership',
    file: CACHE,
    text: 'entry === undefined || entry.owner !== owner',
    becomes: 'entry === undefined',
  },
  {
    name: 'cached pages outlast a change of the topology',
    file: CACHE,
    text: 'if (epoch === this.#epoch) return;',
    becomes: 'if (epoch >= this.#epoch) return;',
  },
  {
    name: 'cached pages outlast a flush',
    file: CACHE,
    text: 'if (flushed > 0 && positionIn(entry.object.context) <= flushed) return undefined;',
    becomes: '',
  },
  {
    name: 'a page that is written again keeps its bytes',
    oracle: /^(wrong members|broken tree):/,
    isTrees: true,
    file: PAGES,
    text: 'this.#at(page), bytes);',
    becomes: `this.#at(page),
      this.#pages.read(this.#at(page)) ?? bytes);`,
  },
  {
    name: 'the pages of a deleted collection are never freed',
    oracle: /^leftover page:/,
    isTrees: true,
    file: SWEEP,
    text: 'for (const page of pages)',
    becomes: 'for (const page of pages.slice(0, 0))',
  },
  {
    name: 'RENAME leaves the former key in the anchor',
    file: PAGES,
    text: 'this.#putAnchor({ ...this.#anchor(), key });',
    becomes: '',
  },
  {
    name: 'detached pages are never freed',
    file: SWEEPER,
    text: 'while (detached.length > 0) {',
    becomes: 'while (detached.length < 0) {',
  },
  {
    name: 'the sweeper does not look for pages after a start',
    file: SWEEPER,
    text: 'words !== undefined && slot < SLOT_COUNT',
    becomes: 'false',
  },
  {
    name: 'pages are freed although only the leader has the write that replaced their head',
    file: SWEEP,
    text: 'else keys.replicate(slot, key);',
    becomes: '',
  },
  {
    name: 'a direct write copies the head of a collection',
    file: 'src/replication/replica/write-builder.ts',
    text: "if (isHeadUsed && request.change.kind !== 'put') throw NEEDS_MAJORITY;",
    becomes: '',
  },
  {
    name: 'a backup reads pages that were overwritten after it began',
    file: 'src/leader/maintenance/chunks.ts',
    text: 'dot.counter <= position',
    becomes: 'dot.counter > 0',
  },
  {
    name: 'a head that was written during a flush outlives its pages',
    file: FLUSHED,
    text: 'if (id > TOKEN_COUNT) return id <= flush.position;',
    becomes: 'if (id > TOKEN_COUNT) return false;',
  },
  {
    name: 'a restored collection counts as older than every flush',
    file: FLUSHED,
    text: 'if (id > TOKEN_COUNT) return',
    becomes: 'if (id > 0) return',
  },
  {
    name: 'a full disk rejects pops',
    file: 'src/leader/write-set/batch-keys.ts',
    text: 'return sizeOfValue(write) > sizeOfValue(previous);',
    becomes: 'return true;',
  },
  {
    name: 'the last entry with the new pages of a large result is not logged',
    file: 'src/leader/locking/large-entry.ts',
    text: '  }\n  yield pages;\n}',
    becomes: '  }\n}',
  },
];
