// Sends the commands of testdata/ to redis-server and to a cluster, and compares the keyspace
// events that each publishes.

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { requires } from '../support/tools.ts';
import { EventComparison } from './test-event-comparison.ts';
import { isIntendedDifference, type Observed } from './test-intended-differences.ts';
import { readTranscript, useServers } from './test-server-pair.ts';

const TRANSCRIPTS = ['strings', 'counters', 'ranges', 'bits', 'keys', 'expiry', 'transfer'];
const LINES_PER_FLUSH = 40;

for (const name of TRANSCRIPTS) {
  it(`${name}: the events equal redis-server's`, requires('redis7'), async (t) => {
    const servers = await useServers(t, 'redis7');
    const comparison = await EventComparison.start(t, servers);
    const different: Observed[] = [];
    for (const [at, words] of readTranscript(`${name}.txt`).entries()) {
      if ((at + 1) % LINES_PER_FLUSH === 0) await servers.cluster.flushMemtables();
      const observed = await comparison.call(...words);
      if (observed.ours === observed.theirs || isIntendedDifference(observed)) continue;
      different.push(observed);
    }
    assert.deepEqual(different, []);
  });
}
