// Sends every line of testdata/ to redis-server and to a cluster. The RESP2 replies must be equal,
// except for the intended differences.

import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { it } from 'node:test';
import { requires } from '../support/tools.ts';
import { isIntendedDifference, type Observed } from './test-intended-differences.ts';
import { readTranscript, ServerPair, TRANSCRIPTS, useServers } from './test-server-pair.ts';

const LINES_PER_FLUSH = 25;
/** This transcript takes away the permission that flushMemtables() needs. */
const NEVER_FLUSHED = 'acl.txt';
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

for (const [index, name] of readdirSync(TRANSCRIPTS).entries()) {
  it(`${name}: replies equal redis-server's`, requires('redis7'), async (t) => {
    const servers = await useServers(t, 'redis7');
    const pair = new ServerPair(t, servers, index);
    // A transcript may count the connections, so those of the fixtures are closed first.
    await pair.call('CLIENT', 'KILL', 'SKIPME', 'yes');
    const startedAt = performance.now();
    const different: Observed[] = [];
    let awaitsTtl = false;
    for (const [at, words] of readTranscript(name).entries()) {
      if ((at + 1) % LINES_PER_FLUSH === 0 && name !== NEVER_FLUSHED) {
        await servers.cluster.flushMemtables();
      }
      const observed = await pair.call(...words);
      const hasTtl: boolean = awaitsTtl || words[0] === 'TTL';
      awaitsTtl = hasTtl && observed.ours === '"+QUEUED"';
      if (withoutNoteTexts(observed.ours) === withoutNoteTexts(observed.theirs)) continue;
      if (hasTtl && differsOnlyByTime(observed, performance.now() - startedAt)) continue;
      if (!isIntendedDifference(observed)) different.push(observed);
    }
    assert.deepEqual(different, []);
  });
}
