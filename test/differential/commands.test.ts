// Sends every line of testdata/ to redis-server and to a cluster. The RESP2 replies must be equal,
// except for the intended differences.

import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { it, type TestContext } from 'node:test';
import { isThorough } from '../support/inputs/test-repeats.ts';
import { ACTIVE_ACTIVE_DATABASE } from '../support/shapes/shared-cluster.ts';
import { requires } from '../support/tools.ts';
import { isIntendedDifference, type Observed } from './test-intended-differences.ts';
import { readTranscript, ServerPair, TRANSCRIPTS, useServers } from './test-server-pair.ts';

const LINES_PER_FLUSH = 25;
/** This transcript takes away the permission that flushMemtables() needs. */
const NEVER_FLUSHED = 'acl.txt';
/** These transcripts are about keys, and run in an active-active database too before a release. */
const ON_KEYS = /^(any-type|bits|counters|expiry|keys|ranges|scan|scripts|strings|trans\w+)\.txt$/;
const POSITIVE_INTEGER = /(?<=":)[1-9]\d*/g;

/** Removes the notes of key specifications, because they are prose that we word differently. */
function withoutNoteTexts(reply: string): string {
  return reply.replace(/(?<="\$notes") "(\\.|[^"\\])*"/g, '');
}

/**
 * The servers get each command at different moments, so their replies to TTL may differ by the time
 * that has passed since the expiry was set.
 */
function differsOnlyByTime({ ours, theirs }: Observed, elapsedMs: number): boolean {
  const theirSeconds = theirs.match(POSITIVE_INTEGER) ?? [];
  const aligned = ours.replace(POSITIVE_INTEGER, (seconds) => {
    const other = Number(theirSeconds.shift());
    return Math.abs(Number(seconds) - other) <= Math.round(elapsedMs / 1_000)
      ? `${other}`
      : seconds;
  });
  return aligned === theirs;
}

/** `database` takes the place of database 0. */
async function compareTranscript(t: TestContext, name: string, { database = 0, endpoint = 0 }) {
  const servers = await useServers(t, 'redis7');
  const pair = new ServerPair(t, servers, endpoint);
  // A transcript may count the connections, so those of the fixtures are closed first.
  await pair.call('CLIENT', 'KILL', 'SKIPME', 'yes');
  if (database !== 0) await pair.call('SELECT', `${database}`);
  const startedAt = performance.now();
  const different: Observed[] = [];
  let awaitsTtl = false;
  for (const [at, words] of readTranscript(name).entries()) {
    if ((at + 1) % LINES_PER_FLUSH === 0 && name !== NEVER_FLUSHED) {
      await servers.cluster.flushMemtables();
    }
    const selectsDefault = words.join(' ') === 'SELECT 0';
    const observed = await pair.call(...(selectsDefault ? ['SELECT', `${database}`] : words));
    const hasTtl: boolean = awaitsTtl || words[0] === 'TTL';
    awaitsTtl = hasTtl && observed.ours === '"+QUEUED"';
    if (withoutNoteTexts(observed.ours) === withoutNoteTexts(observed.theirs)) continue;
    if (hasTtl && differsOnlyByTime(observed, performance.now() - startedAt)) continue;
    if (!isIntendedDifference(observed)) different.push(observed);
  }
  assert.deepEqual(different, []);
}

for (const [endpoint, name] of readdirSync(TRANSCRIPTS).entries()) {
  it(`${name}: replies equal redis-server's`, requires('redis7'), (t) => {
    return compareTranscript(t, name, { endpoint });
  });
  if (!isThorough || !ON_KEYS.test(name)) continue;
  it(`${name}, active-active: replies equal redis-server's`, requires('redis7'), (t) => {
    return compareTranscript(t, name, { endpoint, database: ACTIVE_ACTIVE_DATABASE });
  });
}
