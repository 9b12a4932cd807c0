// What a node reads from its tables after a crash, if a few of its keys expire, are deleted or are
// collections. The other keys are mixed with them in every table and every slot.

import { equal, match, ok } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { ImmutableFile } from '../../../../src/parts/storage/files/open-files.ts';
import { membersFrom, PageScenario } from '../../../scenarios/test-page-scenario.ts';

const KIB = 1024;
const TAGS = 20;

function mockBytesRead(t: TestContext): () => number {
  const now = t.mock.method(ImmutableFile.prototype, 'readNow').mock;
  const later = t.mock.method(ImmutableFile.prototype, 'readLater').mock;
  const whole = t.mock.method(ImmutableFile.prototype, 'read').mock;
  return () => {
    const lengths = [...later.calls, ...whole.calls].map(({ arguments: [, length] }) => length);
    const all = [...now.calls.map(({ result }) => result ?? 0), ...lengths];
    return all.reduce((sum, length) => sum + length, 0);
  };
}

/** Returns the bytes that all nodes read in the minute after the restart of n1. */
async function measureRestart(t: TestContext, documents: number, isOutage: boolean) {
  const storage = { memtableBytesMax: 256 * KIB, scrubPeriodMs: Number.POSITIVE_INFINITY };
  const scenario = await PageScenario.begin(3, { storage });
  const { cluster, world } = scenario;
  const writeDocuments = async (prefix: string, count: number) => {
    for (let at = 0; at < count; at++) {
      const value = Buffer.from(
        Uint32Array.from({ length: 2000 }, () => world.random.u32()).buffer,
      );
      await scenario.send('n1', 'SET', `{${at % TAGS}}${prefix}${at}`, value);
    }
  };
  await writeDocuments('document', documents);
  if (isOutage) await scenario.crash('n3');
  for (let tag = 0; tag < TAGS; tag++) {
    // Half of the slots have more expiring keys than other keys, and the rest have a tombstone.
    const sessions = Array.from({ length: 20 }, (_, at) => {
      return ['SET', `{${tag}}session${at}`, 'x', 'EX', 86_400];
    });
    const deleted = `{${tag}}deleted`;
    await scenario.sendAll(
      'n1',
      tag % 2 === 0
        ? sessions
        : [
            ['SET', deleted, 'x'],
            ['DEL', deleted],
          ],
    );
  }
  await scenario.send('n1', 'HSET', '{1}hash', 'field', 'x');
  await scenario.send('n1', 'HEXPIRE', '{1}hash', 86_400, 'FIELDS', 1, 'field');
  await scenario.add('n1', '{2}set', membersFrom(0, 30));
  await writeDocuments('other', TAGS);
  await world.runFor(30_000);
  cluster.crash('n1');
  const countBytes = mockBytesRead(t);
  await scenario.start('n1');
  await scenario.send('n1', 'INFO', 'keyspace');
  await world.runFor(60_000);
  const bytes = countBytes();
  t.mock.reset();
  match(String(await scenario.send('n1', 'INFO', 'keyspace')), /expires=[1-9]/);
  equal(await scenario.send('n1', 'EXISTS', '{3}deleted', '{2}session0'), 1);
  return bytes;
}

for (const isOutage of [false, true]) {
  const when = isOutage ? ' in an outage' : '';
  for (const documents of [60, 600]) {
    test(`a start reads few of ${documents} documents${when}`, async (t) => {
      const bytes = await measureRestart(t, documents, isOutage);
      // Each document has 8 KB.
      ok(bytes < 100 * KIB, `${bytes} bytes`);
    });
  }
}
