// @langchain/redis: a vector store finds similar documents, with filters, also without one node.

import { deepEqual, equal } from 'node:assert/strict';
import { createRequire } from 'node:module';
import { FluentRedisVectorStore, Num, RedisVectorStore, Tag, Text } from '@langchain/redis';
import { urls, withoutLastNode } from './cluster.js';
import { embeddings } from './word-embeddings.js';

// @langchain/redis depends on an earlier node-redis than the other programs.
const { createClient } = createRequire(import.meta.resolve('@langchain/redis'))('redis');
const clients = await Promise.all(urls.slice(0, 2).map((url) => createClient({ url }).connect()));
const DOCUMENTS = [
  { pageContent: 'a cat', metadata: { kind: 'pet', age: 3, note: 'sleeps all day' } },
  { pageContent: 'a cat and a dog', metadata: { kind: 'pet', age: 9, note: 'old friends' } },
  { pageContent: 'a fish', metadata: { kind: 'sea-life', age: 1, note: 'sleeping' } },
];

function open(Store, options) {
  return clients.map((redisClient) => new Store(embeddings, { redisClient, ...options }));
}

function contentsOf(documents) {
  return documents.map(({ pageContent }) => pageContent);
}

const customSchema = { kind: { type: 'TAG' }, age: { type: 'NUMERIC' } };
const [writer, reader] = open(RedisVectorStore, { indexName: 'animals', customSchema });
// The names of new keys come from the number of documents, so each server must see all writes.
await writer.addDocuments(DOCUMENTS.slice(0, 2));
await reader.addDocuments(DOCUMENTS.slice(2));
const [[nearest, distance]] = await reader.similaritySearchWithScore('cat', 1);
deepEqual([nearest.pageContent, nearest.metadata], ['a cat', DOCUMENTS[0].metadata]);
equal(Math.abs(distance) < 1e-6, true);
// The library escapes the quotes of its metadata, which makes them parts of the adjacent words.
deepEqual(contentsOf(await reader.similaritySearch('cat', 3, '*friends*')), ['a cat and a dog']);
const filtered = await reader.similaritySearchVectorWithScoreAndMetadata([1, 0, 0, 0], 3, {
  kind: ['pet', 'sea-life'],
  age: { max: 5 },
});
deepEqual(contentsOf(filtered.map(([document]) => document)), ['a cat', 'a fish']);
await withoutLastNode(async () => {
  await writer.addDocuments([{ pageContent: 'a bird', metadata: {} }]);
  deepEqual(contentsOf(await reader.similaritySearch('bird', 1)), ['a bird']);
});
await writer.delete({ ids: ['0'] });
deepEqual(contentsOf(await reader.similaritySearch('cat', 1)), ['a cat and a dog']);
await writer.delete({ deleteAll: true });
equal(await reader.checkIndexExists(), false);
deepEqual(await clients[1].keys('doc:animals:*'), []);

const [fluentWriter, fluentReader] = open(FluentRedisVectorStore, {
  indexName: 'fluent',
  customSchema: [
    { name: 'kind', type: 'tag' },
    { name: 'age', type: 'numeric' },
    { name: 'note', type: 'text' },
  ],
});
await fluentWriter.addDocuments(DOCUMENTS);
const find = async (filter) => contentsOf(await fluentReader.similaritySearch('cat', 3, filter));
deepEqual(await find(Tag('kind').eq('pet').and(Num('age').gt(3))), ['a cat and a dog']);
deepEqual(await find(Tag('kind').ne('pet').or(Num('age').eq(3))), ['a cat', 'a fish']);
deepEqual(await find(Text('note').match('sleep')), ['a cat', 'a fish']);
await fluentWriter.delete({ deleteAll: true });
await Promise.all(clients.map((client) => client.quit()));
