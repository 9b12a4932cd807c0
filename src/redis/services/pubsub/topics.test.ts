import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { Glob } from '../../../base/glob.ts';
import {
  addTopic,
  coversChannel,
  EXPIRY_TOPICS,
  FAMILY_TOPICS_MAX,
  MESSAGE_TOPICS,
  mayMatch,
  NO_TOPICS,
  type Topics,
  topicOfChannel,
  topicOfPrefix,
} from './topics.ts';

function topicsOf(names: readonly string[]): Topics {
  return names.map((name) => topicOfChannel('channels', name)).reduce(addTopic, NO_TOPICS);
}

function isAffected(topics: Topics, pattern: string): boolean {
  const name = Buffer.from(pattern);
  return topics.some((topic) => mayMatch({ name, glob: new Glob(name) }, topic));
}

test('a bounded list covers each added channel, and each pattern that matches it', async () => {
  const word = fc.string({ unit: fc.constantFrom(...'abc:'), maxLength: 8 });
  const prefix = fc.constantFrom('', 'a'.repeat(198), '__keyspace@0__:', '__keyevent@1__:');
  const name = fc.tuple(prefix, word).map((parts) => parts.join(''));
  const property = fc.property(fc.array(name, { maxLength: 300, size: 'max' }), (names) => {
    const topics = topicsOf(names);
    for (const family of Map.groupBy(topics, (topic) => topic.family).values()) {
      ok(family.length <= FAMILY_TOPICS_MAX);
    }
    for (const each of names) {
      ok(coversChannel(topics, 'channels', each), each);
      for (const pattern of [each, `${each}*`, `*${each.slice(-2)}`]) {
        ok(isAffected(topics, pattern), pattern);
      }
    }
  });
  await fc.assert(property, { numRuns: 30 });
});

test('many similar channels do not widen to other channels', () => {
  const ids = Array.from({ length: 5_000 }, (_, index) => (index * 7_919).toString(36));
  const names = ids.flatMap((id) => [`job:${id}`, `lock:${id}`, `__keyspace@0__:user:${id}`]);
  const topics = topicsOf(['news', ...names]);
  for (const name of ['chat', 'newsletter', 'jobs', '__keyspace@0__:config']) {
    equal(coversChannel(topics, 'channels', name), false, name);
  }
  equal(coversChannel(topics, 'shardChannels', 'news'), false);
});

test('numbered channels widen only to their own prefix, also beside many other channels', () => {
  const others = Array.from('abcdefghijkmnopqrstuvwxyz', (letter) => `${letter}-updates`);
  const locks = Array.from({ length: 5_000 }, (_, index) => `lock:${100_000 + index}`);
  const topics = topicsOf([...others, ...locks]);
  const names = ['chat', 'lock:free', 'lock:105000', 'lock:199999'];
  deepEqual(
    names.map((name) => coversChannel(topics, 'channels', name)),
    [false, false, true, true],
  );
});

test('a prefix affects only the patterns that can match a channel of its family', () => {
  const events = [topicOfPrefix('channels', '__keyevent@0__:')];
  const expected = {
    '*': [true, true, true],
    'news.*': [true, false, false],
    '__keyspace@0__:*': [false, false, true],
    '__keyevent@*__:expired': [false, false, true],
    '__keyevent@0__:d*': [false, true, false],
    '__keyevent@1__:*': [false, false, true],
  };
  for (const [pattern, affected] of Object.entries(expected)) {
    const found = [MESSAGE_TOPICS, events, EXPIRY_TOPICS].map((each) => isAffected(each, pattern));
    deepEqual(found, affected, pattern);
  }
});
