import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { RecordingWriter, WRITE_INTERVAL_MS } from './recording-writer.ts';

test('only an acknowledged write can be lost, and failed writes count as a gap', async () => {
  const outcomes = ['stored', 'dropped', 'rejected', 'unconfirmed', 'rejected', 'stored'];
  const stored = new Set<string>();
  const end = new AbortController();
  const writer = new RecordingWriter({
    keyPrefix: 'key',
    async write(key) {
      const outcome = outcomes.shift();
      if (outcomes.length === 0) end.abort();
      if (outcome === 'rejected') throw new Error('the connection is closed');
      if (outcome === 'stored') stored.add(key);
      return outcome !== 'unconfirmed';
    },
    read: async (keys) => keys.map((key) => (stored.has(key) ? '1' : null)),
  });
  await writer.run(end.signal);
  deepEqual(writer.acknowledged, ['key:0', 'key:1', 'key:5']);
  equal(await writer.countLost(), 1);
  ok(writer.longestGapMs > 2 * WRITE_INTERVAL_MS);
});
