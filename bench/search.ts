// Measures an index of hashes with two tags, a number, a short text and a vector: the time to build
// it and to restart with it, its memory, and the latency of queries through one node. The results
// of the queries are compared with a scan of the documents.
//
//   npm run bench -- search                   three nodes with 10,000 and with 100,000 documents
//   npm run bench -- search --documents 100000 --systems 3,../other/dist/program/kvorum.js
//
// Each size and system has its own cluster. A system is a number of nodes of this build, or the
// program of another build. With two systems, a further column divides the first by the second.

import { deepEqual, equal } from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { ReplyError, type RespValue } from '../src/tools/client/reply-parser.ts';
import { BatchConnection, type Command } from '../test/support/clients/batch-connection.ts';
import { type RunningNode, startCluster } from '../test/support/cluster-fixture.ts';
import { fixed, table } from './cluster/markdown.ts';
import { writePart } from './figures-page.ts';
import { describeMachine } from './machine.ts';
import { median } from './median.ts';
import {
  Catalog,
  findKeysByPrice,
  findNearestKeys,
  type Item,
  PRICES,
  RESULTS,
} from './search-catalog.ts';
import { UsageError } from './usage-error.ts';

export const USAGE =
  '[--documents 10000,100000] [--dimensions 384] [--systems 3,PROGRAM] [--queries 200] [--write]';

const USUAL_NODES = 3;
const BATCH_DOCUMENTS = 200;
/** The first fifth of the runs of a query warms up. A slow query has fewer runs. */
const WARM_UP_SHARE = 0.2;
const QUERY_MS_MAX = 4_000;
const RUNS_MIN = 10;
/** The benchmark scans all vectors for each of these queries. */
const RECALL_QUERIES = 20;
const RANGE_SHARE = 0.3;
const LARGE_DOCUMENT_BYTES = 1_000_000;
const PIPELINED_READS = 10;
/** Leaves room for 100,000 vectors of 1,536 dimensions. */
const MEMORY = '3gb';

interface System {
  readonly name: string;
  readonly nodes: number;
  readonly program?: string;
}

interface Session {
  readonly connection: BatchConnection;
  readonly catalog: Catalog;
  readonly queries: number;
}

/** The figures by their labels, which end with the unit. */
type Figures = Record<string, { readonly value: number; readonly digits: number }>;

export async function run(print: (line: string) => void, args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      documents: { type: 'string', default: '10000,100000' },
      dimensions: { type: 'string', default: '384' },
      systems: { type: 'string', default: `${USUAL_NODES}` },
      queries: { type: 'string', default: '200' },
      write: { type: 'boolean', default: false },
    },
  });
  const systems = values.systems.split(',').map(parseSystem);
  print(describeMachine());
  const columns: { readonly name: string; readonly figures: Figures }[] = [];
  for (const documents of values.documents.split(',').map(Number)) {
    const catalog = new Catalog({ documents, dimensions: Number(values.dimensions) });
    for (const system of systems) {
      const name = systems.length > 1 ? `${fixed(documents)}, ${system.name}` : fixed(documents);
      columns.push({ name, figures: await measure(system, catalog, Number(values.queries)) });
    }
    if (systems.length !== 2) continue;
    columns.push({
      name: 'ratio',
      figures: divide(columns.at(-2)!.figures, columns.at(-1)!.figures),
    });
  }
  const lines = table([
    [
      `documents, with vectors of ${values.dimensions} dimensions`,
      ...columns.map(({ name }) => name),
    ],
    ...Object.keys(columns[0]!.figures).map((label) => [
      label,
      ...columns.map(({ figures }) => fixed(figures[label]!.value, figures[label]!.digits)),
    ]),
  ]);
  print(lines.join('\n'));
  if (values.write) writePart('search', lines, true);
}

function parseSystem(text: string): System {
  if (/^\d+$/.test(text)) {
    const nodes = Number(text);
    return { name: nodes === USUAL_NODES ? 'Kvorum' : `nodes: ${nodes}`, nodes };
  }
  if (!existsSync(text)) throw new UsageError(`--systems names "${text}", which does not exist`);
  return { name: 'other build', nodes: USUAL_NODES, program: resolve(text) };
}

function divide(dividends: Figures, divisors: Figures): Figures {
  return Object.fromEntries(
    Object.entries(dividends).map(([label, { value }]) => [
      label,
      { value: value / divisors[label]!.value, digits: 3 },
    ]),
  );
}

async function measure(system: System, catalog: Catalog, queries: number): Promise<Figures> {
  const documents = catalog.items.length;
  const cluster = await startCluster({ ...system, flags: ['--memory', MEMORY] });
  try {
    const { port } = cluster.nodes[0] as RunningNode;
    let connection = await BatchConnection.open(port);
    await writeDocuments(connection, catalog);
    const buildMs = await time(async () => {
      const schema =
        'group TAG kind TAG price NUMERIC text TEXT ' +
        `embedding VECTOR FLAT 6 TYPE FLOAT32 DIM ${catalog.dimensions} DISTANCE_METRIC COSINE`;
      await send(connection, `FT.CREATE items PREFIX 1 item: SCHEMA ${schema}`.split(' '));
      connection.close();
      await untilIndexed(port, documents);
    });
    connection = await BatchConnection.open(port);
    const info = ((await send(connection, ['FT.INFO', 'items'])) as RespValue[]).map(String);
    const mebibytes = Number(info[info.indexOf('total_index_memory_sz_mb') + 1]);
    const session = { connection, catalog, queries };
    const latencies = {
      ...(await measurePages(session)),
      ...(await measureNeighbors(session)),
      ...(await measureLargeDocument(session)),
    };
    connection.close();
    await cluster.kill(0, 'SIGTERM');
    const restartMs = await time(async () => {
      await cluster.restart(0);
      await untilIndexed(port, documents);
    });
    return {
      'from `FT.CREATE` to the first result, s': { value: buildMs / 1_000, digits: 1 },
      'from the start of a stopped node to its first result, s': {
        value: restartMs / 1_000,
        digits: 1,
      },
      'memory of the index, MB': { value: (mebibytes * 1024 ** 2) / 1e6, digits: 0 },
      ...latencies,
    };
  } finally {
    await cluster.stop();
  }
}

const isCommon = ({ kind }: Item) => kind === 'common';
const RANGE = { min: PRICES / 2, max: PRICES / 2 + RANGE_SHARE * PRICES - 1 };
const RANGE_FILTER = `@price:[${RANGE.min} ${RANGE.max}]`;
const isInRange = ({ price }: Item) => price >= RANGE.min && price <= RANGE.max;

async function measurePages(session: Session): Promise<Figures> {
  const { items } = session.catalog;
  const timePage = (filter: string, matches: readonly Item[], offset: number) => {
    const expected = [matches.length, findKeysByPrice(matches, offset)];
    return timeRuns(session, async () => {
      const options = `SORTBY price LIMIT ${offset} ${RESULTS}`.split(' ');
      const { total, keys } = await search(session, [filter, ...options]);
      deepEqual([total, keys], expected);
    });
  };
  return {
    'a tag that ten documents have, ms': await timeRuns(session, async () => {
      const group = randomInt(Math.floor(items.length / RESULTS));
      equal((await search(session, [`@group:{g${group}}`])).keys.length, RESULTS);
    }),
    'the first page by price of a tag that 90 % have, ms': await timePage(
      '@kind:{common}',
      items.filter(isCommon),
      0,
    ),
    'the first page by price of a range of 30 %, ms': await timePage(
      RANGE_FILTER,
      items.filter(isInRange),
      0,
    ),
    'the middle page by price, ms': await timePage('*', items, Math.floor(items.length / 2)),
    'counting `*`, ms': await timeRuns(session, async () => {
      equal((await search(session, ['*', 'LIMIT', '0', '0'])).total, items.length);
    }),
  };
}

async function measureNeighbors(session: Session): Promise<Figures> {
  const { catalog } = session;
  const recalls: number[] = [];
  const timeNearest = async (filter: string, matches: readonly Item[]) => {
    const results: { readonly vector: Float32Array; readonly keys: readonly string[] }[] = [];
    const latency = await timeRuns(session, async () => {
      const vector = catalog.createEmbedding();
      const query = `${filter}=>[KNN ${RESULTS} @embedding $vector]`;
      const options = ['PARAMS', '2', 'vector', Buffer.from(vector.buffer), 'DIALECT', '2'];
      results.push({ vector, keys: (await search(session, [query, ...options])).keys });
    });
    const checked = results.slice(0, RECALL_QUERIES);
    const found = checked.flatMap(({ vector, keys }) =>
      findNearestKeys(matches, vector).filter((key) => keys.includes(key)),
    );
    recalls.push(found.length / (checked.length * RESULTS));
    return latency;
  };
  return {
    'the ten nearest vectors, ms': await timeNearest('*', catalog.items),
    'the same with a tag that 90 % have, ms': await timeNearest(
      '@kind:{common}',
      catalog.items.filter(isCommon),
    ),
    'the same with a range of 30 %, ms': await timeNearest(
      RANGE_FILTER,
      catalog.items.filter(isInRange),
    ),
    'the lowest recall of these three': { value: Math.min(...recalls), digits: 3 },
  };
}

/** The document is written again before each run, so that no run profits from an earlier parse. */
async function measureLargeDocument(session: Session): Promise<Figures> {
  const { connection } = session;
  const line = { product: 'a bicycle bell', amount: 3, price: 12.5 };
  const length = Math.floor(LARGE_DOCUMENT_BYTES / `${JSON.stringify(line)},`.length);
  const lines = new Array<typeof line>(length).fill(line);
  let version = 0;
  const write = async () => {
    version += 1;
    await send(connection, ['JSON.SET', 'order', '$', JSON.stringify({ lines, version })]);
  };
  const timeReads = (count: number) => {
    const reads = new Array<Command>(count).fill(['JSON.GET', 'order', '$.version']);
    const read = async () => {
      for (const reply of await connection.sendBatch(reads)) equal(`${reply}`, `[${version}]`);
    };
    return timeRuns({ queries: RUNS_MIN }, read, write);
  };
  return {
    'a read of one number in a document of 1 MB, ms': await timeReads(1),
    'ten such reads in a pipeline, ms': await timeReads(PIPELINED_READS),
  };
}

async function writeDocuments(connection: BatchConnection, { items }: Catalog): Promise<void> {
  for (let first = 0; first < items.length; first += BATCH_DOCUMENTS) {
    const commands = items.slice(first, first + BATCH_DOCUMENTS).map((item): Command => {
      const { key, price, embedding, ...texts } = item;
      const fields = { ...texts, price: `${price}`, embedding: Buffer.from(embedding.buffer) };
      return ['HSET', key, ...Object.entries(fields).flat()];
    });
    for (const reply of await connection.sendBatch(commands)) equal(reply, 5);
  }
}

async function send(connection: BatchConnection, command: Command): Promise<RespValue> {
  const [reply] = await connection.sendBatch([command]);
  if (reply instanceof ReplyError) throw new Error(reply.text);
  return reply as RespValue;
}

/** Each result comes with its whole document. */
async function search({ connection }: Session, words: Command) {
  const reply = await send(connection, ['FT.SEARCH', 'items', ...words]);
  const [total, ...results] = reply as RespValue[];
  return { total, keys: results.filter((_, at) => at % 2 === 0).map(String) };
}

/** A query waits for the index. If it or its connection times out meanwhile, another follows. */
async function untilIndexed(port: number, documents: number): Promise<void> {
  const connection = await BatchConnection.open(port);
  const replies = await connection.sendBatch([['FT.SEARCH', 'items', '*']]).catch(() => undefined);
  connection.close();
  const reply = replies?.[0];
  if (reply === undefined || (reply instanceof ReplyError && reply.text.includes('Timeout'))) {
    return untilIndexed(port, documents);
  }
  equal(Array.isArray(reply) ? reply[0] : reply, documents);
}

async function time(work: () => Promise<void>): Promise<number> {
  const startMs = performance.now();
  await work();
  return performance.now() - startMs;
}

/** Returns the median time of `work`. */
async function timeRuns(
  { queries }: Pick<Session, 'queries'>,
  work: () => Promise<void>,
  prepare?: () => Promise<void>,
): Promise<Figures[string]> {
  const timesMs: number[] = [];
  const endMs = performance.now() + QUERY_MS_MAX;
  while (timesMs.length < RUNS_MIN || (timesMs.length < queries && performance.now() < endMs)) {
    await prepare?.();
    timesMs.push(await time(work));
  }
  return { value: median(timesMs.slice(Math.floor(WARM_UP_SHARE * timesMs.length))), digits: 1 };
}
