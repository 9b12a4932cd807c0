// Mutants of the storage of collections. Mutants with an `oracle` are the canaries of
// runs/tree-run.ts.

import type { Mutant } from '../mutant.ts';

const CACHE = 'src/log/leader/pages/hot-pages.ts';
const FLUSHED = 'src/log/leader/pages/flushed-heads.ts';
const SWEEP = 'src/log/leader/maintenance/sweep.ts';
const PAGES = 'src/log/leader/write-set/write-set-pages.ts';

export const PAGE_MUTANTS: readonly Mutant[] = [
  {
    name: 'a batch edits the nodes of an earlier batch in place',
    file: 'src/parts/datatypes/tree/dirty-nodes.ts',
    text: 'node.owner === this;',
    becomes: 'node.owner !== undefined;',
  },
  {
    name: 'a reply views a node that is edited in place',
    file: 'src/parts/datatypes/tree/dirty-nodes.ts',
    text: 'if (!isDirty(node)) return',
    becomes: 'if (node) return',
  },
  {
    name: 'a leader does not have the pages of earlier terms checked',
    file: 'src/log/leader/execution/batch-reads.ts',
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
    name: 'pages are freed although only the leader has the write that replaced their head',
    file: SWEEP,
    text: 'else keys.replicate(slot, key);',
    becomes: '',
  },
  {
    name: 'a backup reads pages that were overwritten after it began',
    file: 'src/log/leader/maintenance/chunks.ts',
    text: 'dot.counter <= position',
    becomes: 'dot.counter > 0',
  },
  {
    name: 'a head that was written during a flush outlives its pages',
    file: FLUSHED,
    text: 'if (id > TOKEN_COUNT) return id <= flush.position;',
    becomes: 'if (id > TOKEN_COUNT) return false;',
  },
];
