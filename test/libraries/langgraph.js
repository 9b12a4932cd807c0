// @langchain/langgraph-checkpoint-redis: a graph continues its thread on another server, and its
// store finds memories by key and by meaning.

import { deepEqual, equal } from 'node:assert/strict';
import { Annotation, START, StateGraph } from '@langchain/langgraph';
import { RedisSaver } from '@langchain/langgraph-checkpoint-redis';
import { ShallowRedisSaver } from '@langchain/langgraph-checkpoint-redis/shallow';
import { RedisStore } from '@langchain/langgraph-checkpoint-redis/store';
import { urls } from './cluster.js';
import { DIMENSIONS, embeddings } from './word-embeddings.js';

// The library only prints the errors of FT.CREATE.
const printedErrors = [];
console.error = (...parts) => printedErrors.push(parts.join(' '));

const State = Annotation.Root({
  said: Annotation({ reducer: (all, more) => [...all, ...more], default: () => [] }),
});

function compile(checkpointer) {
  return new StateGraph(State)
    .addNode('answer', ({ said }) => ({ said: [`answer ${said.length}`] }))
    .addEdge(START, 'answer')
    .compile({ checkpointer });
}

function openTwice(open) {
  return Promise.all(urls.slice(0, 2).map(open));
}

for (const Saver of [RedisSaver, ShallowRedisSaver]) {
  const savers = await openTwice((url) => Saver.fromUrl(url));
  const [first, second] = savers.map(compile);
  const threadId = `${Saver.name}-1`;
  const thread = { configurable: { thread_id: threadId } };
  await first.invoke({ said: ['hello'] }, thread);
  const { said } = await second.invoke({ said: ['again'] }, thread);
  deepEqual(said, ['hello', 'answer 1', 'again', 'answer 3']);
  deepEqual((await first.getState(thread)).values, { said });
  if (Saver === RedisSaver) {
    const stepsOf = async (options) => {
      const history = await Array.fromAsync(first.getStateHistory(thread, options));
      return history.map(({ metadata }) => metadata.step).sort();
    };
    deepEqual(await stepsOf(), [-1, 0, 1, 2, 3, 4]);
    deepEqual(await stepsOf({ filter: { source: 'input' } }), [-1, 2]);
    deepEqual(await stepsOf({ filter: { step: 3 } }), [3]);
  }
  await savers[0].deleteThread(threadId);
  equal(await savers[1].getTuple(thread), undefined);
  await Promise.all(savers.map((saver) => saver.end()));
}

const index = { dims: DIMENSIONS, embed: embeddings, fields: ['text'] };
const [writer, reader] = await openTwice((url) => RedisStore.fromConnString(url, { index }));
const space = ['users', 'ann'];
await writer.put(space, 'pet-1', { text: 'has a cat' });
await writer.put(space, 'pet-2', { text: 'has a dog' });
await reader.put(space, 'pet-2', { text: 'has a fish' });
await writer.put(['teams'], 'mascot', { text: 'a fish' });
deepEqual((await writer.get(space, 'pet-2')).value, { text: 'has a fish' });
const keysOf = (items) => items.map(({ key }) => key);
deepEqual(keysOf(await reader.search(['users'], { query: 'fish' })), ['pet-2', 'pet-1']);
deepEqual(keysOf(await reader.search(space, { filter: { text: 'has a cat' } })), ['pet-1']);
deepEqual(await reader.listNamespaces(), [['teams'], space]);
await writer.delete(space, 'pet-1');
equal(await reader.get(space, 'pet-1'), null);
equal((await reader.getStatistics()).totalDocuments, 2);
await Promise.all([writer.close(), reader.close()]);
deepEqual(printedErrors, []);
