// Shows the size and the first elements of a hash, set, sorted set, list or stream. They are read
// with Redis commands over HTTP.

import { type ComponentChild, h } from 'preact';
import { bytesOfBase64, decodeKeyName } from './key-access.ts';
import { NodeError, requestCluster } from './node-api.ts';
import { textOfBytes } from './value-text.ts';

export interface LoadedCollection {
  readonly type: string;
  /** Undefined if the key's name is not text, which a JSON request cannot carry. */
  readonly content?: {
    readonly size: number;
    readonly ttlSeconds: number;
    readonly rows: readonly string[][];
  };
}

type Result = string | number | null | Result[];

interface Layout {
  readonly name: string;
  readonly columns: readonly string[];
  readonly sizeCommand: string;
  readonly read: readonly (string | number)[];
  rowsOf(result: Result[]): Result[][];
}

const ROWS_MAX = 100;
const CELL_CHARACTERS_MAX = 500;

const pairs = (items: Result[]) =>
  items.flatMap((item, at) => (at % 2 ? [] : [[item, items[at + 1] ?? null]]));
const singles = (items: Result[]) => items.map((item) => [item]);

const LAYOUTS: Readonly<Record<string, Layout>> = {
  list: {
    name: 'list',
    columns: ['Element'],
    sizeCommand: 'LLEN',
    read: ['LRANGE', 0, ROWS_MAX - 1],
    rowsOf: singles,
  },
  set: {
    ...{
      name: 'set',
      columns: ['Member'],
      sizeCommand: 'SCARD',
      read: ['SSCAN', 0, 'COUNT', ROWS_MAX],
    },
    rowsOf: ([, items]) => singles(items as Result[]),
  },
  hash: {
    ...{
      name: 'hash',
      columns: ['Field', 'Value'],
      sizeCommand: 'HLEN',
      read: ['HSCAN', 0, 'COUNT', ROWS_MAX],
    },
    rowsOf: ([, items]) => pairs(items as Result[]),
  },
  zset: {
    ...{ name: 'sorted set', columns: ['Member', 'Score'], sizeCommand: 'ZCARD' },
    ...{ read: ['ZRANGE', 0, ROWS_MAX - 1, 'WITHSCORES'], rowsOf: pairs },
  },
  stream: {
    ...{ name: 'stream', columns: ['Id', 'Fields and values'], sizeCommand: 'XLEN' },
    ...{
      read: ['XRANGE', '-', '+', 'COUNT', ROWS_MAX],
      rowsOf: (entries) => entries as Result[][],
    },
  },
};

export async function loadCollection(
  keyspace: string,
  code: string,
  type: string,
): Promise<LoadedCollection> {
  const { key, encoding } = decodeKeyName(code);
  const layout = LAYOUTS[type];
  if (encoding !== 'utf8' || layout === undefined) return { type };
  const [name, ...rest] = layout.read;
  const commands = [
    ['SELECT', keyspace],
    [layout.sizeCommand, key],
    ['TTL', key],
    [name, key, ...rest],
  ];
  const request = {
    method: 'POST',
    headers: { 'upstash-encoding': 'base64' },
    body: JSON.stringify(commands),
  };
  const replies: { result: Result; error?: string }[] = await (
    await requestCluster('/redis/pipeline', request)
  ).json();
  const failure = replies.find(({ error }) => error !== undefined)?.error;
  if (failure !== undefined) throw new NodeError(400, failure, 'Reload the key.');
  const [, size, ttlSeconds, items] = replies.map(({ result }) => result);
  const rows = layout
    .rowsOf(items as Result[])
    .slice(0, ROWS_MAX)
    .map((row) => row.map(formatCell));
  return { type, content: { size: Number(size), ttlSeconds: Number(ttlSeconds), rows } };
}

function formatCell(result: Result): string {
  if (typeof result !== 'string')
    return Array.isArray(result) ? result.map(formatCell).join(' ') : String(result);
  const bytes = bytesOfBase64(result);
  const text = textOfBytes(bytes) ?? `(${bytes.length} bytes)`;
  return text.length > CELL_CHARACTERS_MAX ? `${text.slice(0, CELL_CHARACTERS_MAX)}…` : text;
}

export function renderCollection({ type, content }: LoadedCollection): ComponentChild {
  const { name = type, columns = [] } = LAYOUTS[type] ?? {};
  if (content === undefined)
    return h('p', null, `This key holds a ${name}. Read it with a Redis client.`);
  const { size, ttlSeconds, rows } = content;
  const notes = [
    `A ${name} with ${size.toLocaleString('en')} ${size === 1 ? 'element' : 'elements'}`,
    rows.length < size ? `${rows.length} are shown` : [],
    ttlSeconds >= 0 ? `expires in ${ttlSeconds} seconds` : [],
  ].flat();
  const row = (tag: 'th' | 'td', cells: readonly string[]) =>
    h(
      'tr',
      null,
      cells.map((cell) => h(tag, null, cell)),
    );
  return h(
    'div',
    { class: 'collection' },
    h('p', null, notes.join(' · ')),
    h(
      'table',
      null,
      h('thead', null, row('th', columns)),
      h(
        'tbody',
        null,
        rows.map((cells) => row('td', cells)),
      ),
    ),
  );
}
