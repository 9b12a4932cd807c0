// Describes each type of collection for the editor: how to read it page by page, and the commands
// that add, change and remove an element. No command reads a whole collection.

import type { ElementsType } from '../../../base/data-types.ts';
import type { Command } from '../api/redis.ts';
import { itemsOf, pairsOf, type Reply, textOf } from '../text/replies.ts';
import { patternOfSearch } from '../text/value-text.ts';
import { field } from '../ui/components.ts';
import type { FormValues } from '../ui/hooks.ts';
import { type Child, input, option, select, textarea } from '../ui/tags.ts';

const PAGE_ROWS = 50;
/** A search asks for more elements at a time while it finds too few, up to this number. */
const SCAN_COUNT_MAX = 12_800;

/**
 * An element: what identifies it (a field, member, index or id), and its value or score. The expiry
 * of a field is in Unix milliseconds, or null for none; it is absent if the user may not read it.
 */
export type Element = readonly [id: Reply, value: Reply, expiresAt?: number | null];

export interface ElementPage {
  readonly elements: readonly Element[];
  /** The position of the next page; undefined after the last page. */
  readonly next: string | undefined;
}

interface PageRequest {
  readonly key: Uint8Array;
  /** `next` of the previous page; undefined for the first page. */
  readonly from: string | undefined;
  readonly filter: string;
  readonly isReversed: boolean;
  readonly run: (command: Command) => Promise<Reply>;
  readonly may: (command: string) => boolean;
}

interface FormField {
  readonly name: string;
  readonly kind: 'line' | 'text' | 'end';
  readonly initial?: string;
  readonly hint?: string;
}

export interface ElementEdit {
  readonly right: string;
  readonly command: (key: Uint8Array, id: Uint8Array | string, value: string) => Command;
  /** Whether the command removes the expiry of a field. */
  readonly removesExpiry?: boolean;
}

export interface CollectionView {
  readonly noun: readonly [singular: string, plural: string];
  readonly sizeCommand: string;
  /** The titles of the columns for the two parts of an element. */
  readonly columns: readonly [id: string, value?: string];
  readonly filterHint: string;
  /** The names of the normal and the reversed order, if the type has an order to choose. */
  readonly orders?: readonly [string, string];
  readonly load: (request: PageRequest) => Promise<ElementPage>;
  readonly add: {
    readonly right: string;
    readonly fields: readonly FormField[];
    readonly command: (key: Uint8Array, values: FormValues) => Command;
    /** Whether a reply of 0 means that the element already exists. */
    readonly isUnique?: boolean;
  };
  /** Reads the current value of an element, so that a change by another client is noticed. */
  readonly read?: (key: Uint8Array, id: Uint8Array | string) => Command;
  /** The commands that change a value. The editor takes the first that the user may run. */
  readonly edits: readonly ElementEdit[];
  readonly remove: {
    readonly right: string;
    readonly commands: (key: Uint8Array, id: Uint8Array | string) => readonly Command[];
  };
}

async function scan(name: string, { key, from, filter, run }: PageRequest): Promise<ElementPage> {
  const elements: Element[] = [];
  let cursor = from ?? '0';
  let count = PAGE_ROWS;
  do {
    const [next, items] = itemsOf(
      await run([name, key, cursor, 'MATCH', patternOfSearch(filter), 'COUNT', count]),
    );
    const found =
      name === 'SSCAN' ? itemsOf(items).map((item): Element => [item, null]) : pairsOf(items);
    elements.push(...found);
    cursor = textOf(next);
    count = Math.min(4 * count, SCAN_COUNT_MAX);
  } while (cursor !== '0' && elements.length < PAGE_ROWS / 2);
  return { elements, next: cursor === '0' ? undefined : cursor };
}

async function loadHash(request: PageRequest): Promise<ElementPage> {
  const { key, run, may } = request;
  const page = await scan('HSCAN', request);
  const fields = page.elements.map(([name]) => name as Uint8Array);
  if (fields.length === 0 || !may('hpexpiretime')) return page;
  const times = itemsOf(await run(['HPEXPIRETIME', key, 'FIELDS', fields.length, ...fields]));
  const elements = page.elements.map(([name, value], at): Element => {
    const expiresAt = Number(times[at]);
    return [name, value, expiresAt < 0 ? null : expiresAt];
  });
  return { ...page, elements };
}

/** Cuts the extra element that was requested only to learn whether there is a next page. */
function pageOf(elements: readonly Element[], next: string): ElementPage {
  return {
    elements: elements.slice(0, PAGE_ROWS),
    next: elements.length > PAGE_ROWS ? next : undefined,
  };
}

async function loadList({ key, from, filter, run }: PageRequest): Promise<ElementPage> {
  if (!/^\d*$/.test(filter)) throw new Error('Enter the index of an element, such as 1000');
  const start = Number(from ?? filter);
  const items = itemsOf(await run(['LRANGE', key, start, start + PAGE_ROWS]));
  return pageOf(
    items.map((item, at) => [BigInt(start + at), item]),
    String(start + PAGE_ROWS),
  );
}

async function loadSortedSet(request: PageRequest): Promise<ElementPage> {
  const { key, from, filter, isReversed, run } = request;
  if (filter !== '') return scan('ZSCAN', request);
  const start = Number(from ?? 0);
  const order = isReversed ? ['REV'] : [];
  const reply = await run(['ZRANGE', key, start, start + PAGE_ROWS, ...order, 'WITHSCORES']);
  return pageOf(pairsOf(reply), String(start + PAGE_ROWS));
}

async function loadStream({
  key,
  from,
  filter,
  isReversed,
  run,
}: PageRequest): Promise<ElementPage> {
  const [name, first, last] = isReversed ? ['XRANGE', '-', '+'] : ['XREVRANGE', '+', '-'];
  const reply = await run([name, key, from ?? (filter || first), last, 'COUNT', PAGE_ROWS + 1]);
  const entries = itemsOf(reply) as unknown as Element[];
  return pageOf(entries, textOf(entries.at(-1)?.[0]));
}

/** Parses lines of the form `name=value`. */
function parseEntryFields(text: string): string[] {
  const lines = text.split('\n').filter((line) => line !== '');
  if (lines.length === 0 || !lines.every((line) => line.includes('='))) {
    throw new Error('Write at least one field, each on its own line as name=value');
  }
  return lines.flatMap((line) => [
    line.slice(0, line.indexOf('=')),
    line.slice(line.indexOf('=') + 1),
  ]);
}

export const COLLECTIONS: Readonly<Record<string, CollectionView>> = {
  hash: {
    noun: ['field', 'fields'],
    sizeCommand: 'HLEN',
    columns: ['Field', 'Value'],
    filterHint: 'Search fields',
    load: loadHash,
    add: {
      right: 'hsetnx',
      fields: [
        { name: 'Field', kind: 'line' },
        { name: 'Value', kind: 'text' },
      ],
      command: (key, values) => ['HSETNX', key, values('Field'), values('Value')],
      isUnique: true,
    },
    read: (key, id) => ['HGET', key, id],
    edits: [
      {
        right: 'hsetex',
        command: (key, id, value) => ['HSETEX', key, 'KEEPTTL', 'FIELDS', 1, id, value],
      },
      { right: 'hset', command: (key, id, value) => ['HSET', key, id, value], removesExpiry: true },
    ],
    remove: { right: 'hdel', commands: (key, id) => [['HDEL', key, id]] },
  },
  list: {
    noun: ['element', 'elements'],
    sizeCommand: 'LLEN',
    columns: ['Index', 'Element'],
    filterHint: 'Go to index',
    load: loadList,
    add: {
      right: 'rpush',
      fields: [
        { name: 'Element', kind: 'text' },
        { name: 'Position', kind: 'end' },
      ],
      command: (key, values) => [values('Position'), key, values('Element')],
    },
    read: (key, id) => ['LINDEX', key, id],
    edits: [{ right: 'lset', command: (key, id, value) => ['LSET', key, id, value] }],
    remove: {
      right: 'lrem',
      // Redis removes list elements only by value, so the element first gets a unique value.
      commands(key, id) {
        const marker = `removed ${crypto.getRandomValues(new Uint32Array(4)).join('-')}`;
        return [
          ['LSET', key, id, marker],
          ['LREM', key, 1, marker],
        ];
      },
    },
  },
  set: {
    noun: ['member', 'members'],
    sizeCommand: 'SCARD',
    columns: ['Member'],
    filterHint: 'Search members',
    load: (request) => scan('SSCAN', request),
    add: {
      right: 'sadd',
      fields: [{ name: 'Member', kind: 'line' }],
      command: (key, values) => ['SADD', key, values('Member')],
      isUnique: true,
    },
    edits: [],
    remove: { right: 'srem', commands: (key, id) => [['SREM', key, id]] },
  },
  zset: {
    noun: ['member', 'members'],
    sizeCommand: 'ZCARD',
    columns: ['Member', 'Score'],
    filterHint: 'Search members',
    orders: ['Lowest first', 'Highest first'],
    load: loadSortedSet,
    add: {
      right: 'zadd',
      fields: [
        { name: 'Member', kind: 'line' },
        { name: 'Score', kind: 'line', initial: '0' },
      ],
      command: (key, values) => ['ZADD', key, 'NX', values('Score'), values('Member')],
      isUnique: true,
    },
    read: (key, id) => ['ZSCORE', key, id],
    edits: [{ right: 'zadd', command: (key, id, score) => ['ZADD', key, 'XX', score, id] }],
    remove: { right: 'zrem', commands: (key, id) => [['ZREM', key, id]] },
  },
  stream: {
    noun: ['entry', 'entries'],
    sizeCommand: 'XLEN',
    columns: ['ID', 'Fields'],
    filterHint: 'Go to ID',
    orders: ['Newest first', 'Oldest first'],
    load: loadStream,
    add: {
      right: 'xadd',
      fields: [
        { name: 'Fields', kind: 'text', hint: 'One field on each line, as name=value.' },
        { name: 'ID', kind: 'line', initial: '*', hint: '* takes the current time.' },
      ],
      command: (key, values) => ['XADD', key, values('ID'), ...parseEntryFields(values('Fields'))],
    },
    edits: [],
    remove: { right: 'xdel', commands: (key, id) => [['XDEL', key, id]] },
  },
} satisfies Record<ElementsType, CollectionView>;

export function elementFields(fields: readonly FormField[]): Child {
  return fields.map(({ name, kind, initial: defaultValue, hint }) => {
    if (kind === 'line') return field(name, input({ name, defaultValue, class: 'mono' }), hint);
    if (kind === 'text') return field(name, textarea({ name, rows: 4, spellcheck: false }), hint);
    return field(
      name,
      select({ name }, option({ value: 'RPUSH' }, 'Tail'), option({ value: 'LPUSH' }, 'Head')),
    );
  });
}
