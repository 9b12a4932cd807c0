// Measures an index of hashes with a tag, a number, a short text and a vector: the time to build it
// and to restart with it, its memory, and the latency of queries through one node.
//
//   npm run bench -- search                   three nodes with 10,000 and with 100,000 documents
//
// Each size has its own cluster. A tag query has ten results in both, and should cost the same.

import { equal } from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { parseArgs } from 'node:util';
import { ReplyError, type RespValue } from '../src/tools/client/reply-parser.ts';
import { BatchConnection, type Command } from '../test/support/clients/batch-connection.ts';
import { type RunningNode, startCluster } from '../test/support/cluster-fixture.ts';
import { table } from './cluster/markdown.ts';
import { writePart } from './figures-page.ts';
import { describeMachine } from './machine.ts';
import { median } from './median.ts';

export const USAGE =
  '[--documents 10000,100000] [--dimensions 384] [--nodes 3] [--queries 200] [--write]';

const RESULTS = 10;
const TEXT_WORDS = 20;
const VOCABULARY_WORDS = 20_000;
const BATCH_DOCUMENTS = 200;
const WARM_UP_QUERIES = 20;
/** Leaves room for 100,000 vectors of 1,536 dimensions. */
const MEMORY = '2gb';

interface Workload {
  readonly documents: number;
  readonly dimensions: number;
  readonly nodes: number;
  readonly queries: number;
}

export async function run(print: (line: string) => void, args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      documents: { type: 'string', default: '10000,100000' },
      dimensions: { type: 'string', default: '384' },
      nodes: { type: 'string', default: '3' },
      queries: { type: 'string', default: '200' },
      write: { type: 'boolean', default: false },
    },
  });
  print(describeMachine());
  const rows = new Map<string, string[]>();
  for (const documents of values.documents.split(',').map(Number)) {
    const figures = await measure({
      documents,
      dimensions: Number(values.dimensions),
      nodes: Number(values.nodes),
      queries: Number(values.queries),
    });
    for (const [label, figure] of Object.entries(figures)) {
      rows.set(label, [...(rows.get(label) ?? []), figure]);
    }
  }
  const lines = table(Array.from(rows, ([label, figures]) => [label, ...figures]));
  print(lines.join('\n'));
  if (values.write) writePart('search', lines, true);
}

async function measure(workload: Workload): Promise<Record<string, string>> {
  const { documents, dimensions, nodes } = workload;
  const cluster = await startCluster({ nodes, flags: ['--memory', MEMORY] });
  try {
    const { port } = cluster.nodes[0] as RunningNode;
    let connection = await BatchConnection.open(port);
    await writeDocuments(connection, workload);
    const buildMs = await time(async () => {
      const schema =
        'group TAG price NUMERIC text TEXT ' +
        `embedding VECTOR FLAT 6 TYPE FLOAT32 DIM ${dimensions} DISTANCE_METRIC COSINE`;
      await send(connection, `FT.CREATE items PREFIX 1 item: SCHEMA ${schema}`.split(' '));
      connection.close();
      await untilIndexed(port, documents);
    });
    connection = await BatchConnection.open(port);
    const info = ((await send(connection, ['FT.INFO', 'items'])) as RespValue[]).map(String);
    const mebibytes = Number(info[info.indexOf('total_index_memory_sz_mb') + 1]);
    const groups = Math.floor(documents / RESULTS);
    const tagLatency = await timeQueries(connection, workload, () => [
      `@group:{g${randomInt(groups)}}`,
    ]);
    const vectorLatency = await timeQueries(connection, workload, () => [
      `*=>[KNN ${RESULTS} @embedding $vector]`,
      ...['PARAMS', '2', 'vector', createVector(dimensions), 'DIALECT', '2'],
    ]);
    connection.close();
    await cluster.kill(0, 'SIGTERM');
    const restartMs = await time(async () => {
      await cluster.restart(0);
      await untilIndexed(port, documents);
    });
    return {
      [`documents, with vectors of ${dimensions} dimensions`]: documents.toLocaleString('en'),
      'from `FT.CREATE` to the first result': `${(buildMs / 1_000).toFixed(1)} s`,
      'from the start of a stopped node to its first result': `${(restartMs / 1_000).toFixed(1)} s`,
      'memory of the index': `${((mebibytes * 1024 ** 2) / 1e6).toFixed(0)} MB`,
      'a tag query with ten results: median, p99': tagLatency,
      'the ten nearest vectors: median, p99': vectorLatency,
    };
  } finally {
    await cluster.stop();
  }
}

function createVector(dimensions: number): Buffer {
  return Buffer.from(Float32Array.from({ length: dimensions }, () => Math.random() - 0.5).buffer);
}

/** A few words are common and most are rare, as in prose. */
function createText(): string {
  const createWord = () => `w${Math.floor(VOCABULARY_WORDS ** Math.random())}`;
  return Array.from({ length: TEXT_WORDS }, createWord).join(' ');
}

async function writeDocuments(connection: BatchConnection, workload: Workload): Promise<void> {
  for (let first = 0; first < workload.documents; first += BATCH_DOCUMENTS) {
    const length = Math.min(BATCH_DOCUMENTS, workload.documents - first);
    const commands = Array.from({ length }, (_, at): Command => {
      const fields = {
        group: `g${Math.floor((first + at) / RESULTS)}`,
        price: `${randomInt(1_000)}`,
        text: createText(),
        embedding: createVector(workload.dimensions),
      };
      return ['HSET', `item:${first + at}`, ...Object.entries(fields).flat()];
    });
    for (const reply of await connection.sendBatch(commands)) equal(reply, 4);
  }
}

async function send(connection: BatchConnection, command: Command): Promise<RespValue> {
  const [reply] = await connection.sendBatch([command]);
  if (reply instanceof ReplyError) throw new Error(reply.text);
  return reply as RespValue;
}

/** A query waits for the index. If its connection times out meanwhile, another query follows. */
async function untilIndexed(port: number, documents: number): Promise<void> {
  const connection = await BatchConnection.open(port);
  const replies = await connection.sendBatch([['FT.SEARCH', 'items', '*']]).catch(() => undefined);
  connection.close();
  if (replies === undefined) return untilIndexed(port, documents);
  const [reply] = replies;
  equal(Array.isArray(reply) ? reply[0] : reply, documents);
}

async function time(work: () => Promise<void>): Promise<number> {
  const startMs = performance.now();
  await work();
  return performance.now() - startMs;
}

async function timeQueries(
  connection: BatchConnection,
  { queries }: Workload,
  createQuery: () => Command,
): Promise<string> {
  const timesMs: number[] = [];
  for (let count = 0; count < WARM_UP_QUERIES + queries; count++) {
    const command = ['FT.SEARCH', 'items', ...createQuery()];
    const ms = await time(async () => {
      equal(((await send(connection, command)) as RespValue[]).length, 1 + 2 * RESULTS);
    });
    if (count >= WARM_UP_QUERIES) timesMs.push(ms);
  }
  const p99 = timesMs.sort((a, b) => a - b)[Math.floor(0.99 * timesMs.length)] as number;
  return `${median(timesMs).toFixed(1)}, ${p99.toFixed(1)} ms`;
}
