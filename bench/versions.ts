// Measures the cost of versioning: the bytes of a stored object in addition to its values, and the
// time of a write with a context compared with a blind write.
//
//   npm run bench -- versions
//
// A context has one entry for each node that ever coordinated a write of the key, regardless of the
// number of clients. Sizes come from the real encoding. Rates are measured on a real node (N=1,
// synced) with REQUESTS_IN_FLIGHT commands in flight on one connection; for the pure code, only CPU
// time is measured.

import type { KeyspaceNumber } from '../src/base/ids.ts';
import { decodeContext, encodeContext } from '../src/dynamo/causality/context.ts';
import { actorOf } from '../src/dynamo/causality/dot.ts';
import { decodeObject, encodeObject } from '../src/dynamo/causality/object-format.ts';
import { EMPTY_OBJECT, writeSibling } from '../src/dynamo/causality/siblings.ts';
import type { StoredObject } from '../src/dynamo/causality/stored-object.ts';
import { EMPTY_VECTOR } from '../src/dynamo/causality/version-vector.ts';
import { parseWritten } from '../src/tools/client/kv-reply.ts';
import type { RespConnection } from '../src/tools/client/resp-connection.ts';
import { startCluster } from '../test/support/cluster-fixture.ts';
import { median } from './median.ts';

const KEYSPACE = 1 as KeyspaceNumber;
const VALUE = Buffer.alloc(100, 'v');
/** A realistic Unix time, from which incarnations and timestamps are derived. */
const BASE_TIME_MS = 1_790_000_000_000;
const UPDATES = 1_000;
const KEYS = 1_000;
const ROUNDS = 5;
const WRITES_PER_ROUND = 20_000;
const REQUESTS_IN_FLIGHT = 64;
const PURE_WRITES = 200_000;

export async function run(print: (line: string) => void): Promise<void> {
  const lines = [...bytesLines(), '', ...pureLines(), '', ...(await writeLines())];
  for (const line of lines) print(line);
}

/** Returns the object after one write by each node, made sequentially or concurrently. */
function objectAfterWrites(
  nodes: readonly number[],
  order: 'sequential' | 'concurrent',
): StoredObject {
  let object = EMPTY_OBJECT;
  const counters = new Map<number, number>();
  for (const [n, node] of nodes.entries()) {
    const counter = (counters.get(node) ?? 0) + 1;
    counters.set(node, counter);
    const dot = { actor: actorOf(node, BASE_TIME_MS / 60_000 - 2e7), counter };
    const seen = order === 'concurrent' ? EMPTY_VECTOR : object.context;
    const time = (BASE_TIME_MS + n) * 2 ** 8;
    const sibling = { dot, time, expiresAt: 0, isTombstone: false, value: VALUE };
    object = writeSibling(object, seen, sibling);
  }
  return object;
}

function bytesLines(): string[] {
  const roundRobin = (writers: number, count: number) => {
    return Array.from({ length: count }, (_, n) => 1 + 7_919 * (n % writers));
  };
  const rows: [string, StoredObject][] = [
    ...[1, 3, 10].map((writers): [string, StoredObject] => [
      `${writers} sequential`,
      objectAfterWrites(roundRobin(writers, writers), 'sequential'),
    ]),
    ...[1, 3, 10].map((writers): [string, StoredObject] => [
      `${writers} sequential, ${UPDATES.toLocaleString('en')} updates`,
      objectAfterWrites(roundRobin(writers, UPDATES), 'sequential'),
    ]),
    ...[3, 10].map((writers): [string, StoredObject] => [
      `${writers} concurrent, not merged`,
      objectAfterWrites(roundRobin(writers, writers), 'concurrent'),
    ]),
  ];
  return [
    'overhead of a stored object with 100-byte values, and the length of its client context',
    row('writers', ['siblings', 'entries', 'object, B', 'context, chars']),
    ...rows.map(([title, object]) => {
      const { context, siblings } = object;
      const overheadBytes = encodeObject(object).length - siblings.length * VALUE.length;
      const text = encodeContext(context, KEYSPACE);
      return row(title, [siblings.length, context.length, overheadBytes, text.length].map(String));
    }),
  ];
}

/**
 * Measures the median CPU time to decode an object, write to it and encode it, as a replica
 * does.
 */
function pureLines(): string[] {
  const rows = [1, 3, 10].map((writers) => {
    const nodes = Array.from({ length: writers }, (_, n) => 1 + 7_919 * n);
    const object = objectAfterWrites(nodes, 'sequential');
    const bytes = encodeObject(object);
    const text = encodeContext(object.context, KEYSPACE);
    const actor = actorOf(1, BASE_TIME_MS / 60_000 - 2e7);
    const time = (BASE_TIME_MS + UPDATES) * 2 ** 8;
    const write = (n: number, seenOf: (known: StoredObject) => StoredObject['context']) => {
      const known = decodeObject(bytes);
      const dot = { actor, counter: n + 2 };
      const sibling = { dot, time, expiresAt: 0, isTombstone: false, value: VALUE };
      return encodeObject(writeSibling(known, seenOf(known), sibling)).length;
    };
    const blind = measureNs((n) => write(n, ({ context }) => context));
    const withContext = measureNs((n) => write(n, () => decodeContext(text, KEYSPACE)));
    const cells = [blind, withContext].map((ns) => ns.toFixed(0));
    return row(`${writers} sequential`, [...cells, `${(withContext / blind).toFixed(2)}×`]);
  });
  const head = row('writers', ['blind', 'with context', 'ratio']);
  return ['decode, replace, encode: ns of CPU time per write', head, ...rows];
}

function measureNs(write: (n: number) => number): number {
  const rounds = Array.from({ length: ROUNDS }, () => {
    const before = process.cpuUsage();
    let bytes = 0;
    for (let n = 0; n < PURE_WRITES; n++) bytes += write(n);
    const { user, system } = process.cpuUsage(before);
    return bytes > 0 ? ((user + system) * 1_000) / PURE_WRITES : Number.NaN;
  });
  return median(rounds);
}

async function writeLines(): Promise<string[]> {
  const cluster = await startCluster({ nodes: 1 });
  try {
    const connection = await cluster.connect(0);
    await connection.send('HELLO', '3');
    await connection.send('SELECT', 'siblings');
    const contexts: string[] = [];
    const kinds: [string, (key: number) => Promise<unknown>][] = [
      ['SET', (key) => connection.send('SET', `k${key}`, VALUE)],
      ['KV.PUT, blind', (key) => connection.send('KV.PUT', `k${key}`, VALUE)],
      ['KV.PUT, with context', (key) => putWithContext(connection, key, contexts)],
    ];
    const figures = kinds.map((): number[] => []);
    for (let round = 0; round < ROUNDS; round++) {
      for (const [index, [, write]] of kinds.entries()) {
        // Refresh the contexts: after blind writes, a stale context would create siblings.
        for (let key = 0; key < KEYS; key++)
          contexts[key] = await overwriteAndGetContext(connection, key);
        figures[index]?.push(await measureRate(write));
      }
    }
    await connection.close();
    const rates = figures.map(median);
    const rows = kinds.map(([title], index) => {
      const rate = rates[index] ?? Number.NaN;
      const ratio = `${(rate / (rates[1] ?? Number.NaN)).toFixed(2)}×`;
      return row(title, [`${(rate / 1_000).toFixed(1)} k`, ratio]);
    });
    const conditions = `${REQUESTS_IN_FLIGHT} commands in flight, one connection, one node, synced`;
    return [`writes per second: ${conditions}`, row('', ['per second', '÷ blind']), ...rows];
  } finally {
    await cluster.stop();
  }
}

async function overwriteAndGetContext(connection: RespConnection, key: number): Promise<string> {
  const reply = parseWritten(await connection.send('KV.PUT', `k${key}`, VALUE));
  return reply.isApplied ? reply.context : '';
}

async function putWithContext(connection: RespConnection, key: number, contexts: string[]) {
  const words = ['KV.PUT', `k${key}`, VALUE, 'CONTEXT', contexts[key] as string];
  const reply = parseWritten(await connection.send(...words));
  if (reply.isApplied) contexts[key] = reply.context;
}

/** Returns the writes per second. Each concurrent writer has its own keys. */
async function measureRate(write: (key: number) => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  const rounds = WRITES_PER_ROUND / REQUESTS_IN_FLIGHT;
  const writers = Array.from({ length: REQUESTS_IN_FLIGHT }, async (_, writer) => {
    const keys = Math.floor(KEYS / REQUESTS_IN_FLIGHT);
    for (let n = 0; n < rounds; n++) await write(writer * keys + (n % keys));
  });
  await Promise.all(writers);
  return WRITES_PER_ROUND / ((performance.now() - startMs) / 1_000);
}

function row(title: string, cells: readonly string[]): string {
  return `${title.padEnd(30)}${cells.map((cell) => cell.padStart(16)).join('')}`;
}
