// The records of restores, and what they tell about later deletes, on members that fail.

import { deepEqual, ok, rejects } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { ByteWriter } from '../../../../../src/base/bytes.ts';
import { type ErrorCode, KvorumError } from '../../../../../src/base/errors.ts';
import type { Slot } from '../../../../../src/base/ids.ts';
import { writeVector } from '../../../../../src/dynamo/causality/vector-format.ts';
import { EMPTY_VECTOR } from '../../../../../src/dynamo/causality/version-vector.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { LogStructuredEngine } from '../../../../../src/parts/storage/log-structured-engine.ts';
import { LATEST } from '../../../../cluster/cluster.ts';
import type { RedisClusterOptions } from '../../../../cluster/redis-cluster.ts';
import { LoadScenario } from '../../../../scenarios/test-load-scenario.ts';
import { PageScenario } from '../../../../scenarios/test-page-scenario.ts';
import { LINEAR } from '../../../../workloads/linearizable-clients.ts';

const BEGUN = new Map([[LATEST, 'backup']]);
const NONE = new Map();
const PURGED_MS = 20_000;
const REPAIRED_MS = 10_000;

function slotsOf(...keys: string[]): Slot[] {
  return keys.map((key) => slotOf(Buffer.from(key))).sort((a, b) => a - b);
}

async function setAndDelete(s: LoadScenario, key: string): Promise<void> {
  await s.send('n2', 'SET', key, 'value');
  await s.send('n2', 'DEL', key);
}

async function start(size: number, options: RedisClusterOptions = {}) {
  const s = new LoadScenario(await PageScenario.begin(size, options));
  const restoresOf = (name?: string) => s.node(name).loads.restores;
  return {
    s,
    begin: (name?: string) => s.world.settle(restoresOf(name).begin(BEGUN)),
    end: (name?: string) => s.world.settle(restoresOf(name).end([LATEST])),
    survey: async (keyspace = LATEST) => {
      const { dated, doubtful } = await s.world.settle(restoresOf().survey(keyspace));
      return { dated: [...dated], doubtful: [...doubtful] };
    },
    kindsOn: (name: string) => {
      const conditions = s.node(name).conditions();
      return conditions.map(({ kind }) => kind).filter((kind) => kind.includes('restor'));
    },
    list: (name?: string) => s.world.settle(restoresOf(name).list()),
  };
}

function refuseNextWrite(t: TestContext, code: ErrorCode): void {
  const refuse = () => {
    throw new KvorumError(code, 'the engine takes no write', 'Try again.');
  };
  t.mock.method(LogStructuredEngine.prototype, 'write', refuse, { times: 1 });
}

test('a member whose clock is behind ends a restore', async () => {
  const { s, begin, end, list } = await start(3);
  s.world.node('n2').quartz.setSkew(-2_000);
  await begin('n1');
  deepEqual(await list('n3'), BEGUN);
  await end('n2');
  deepEqual(await list('n3'), NONE);
});

test('the end of a restore waits for room in the memtables', async (t) => {
  const { begin, end, list } = await start(1);
  await begin();
  refuseNextWrite(t, 'OVERLOADED');
  await end();
  deepEqual(await list(), NONE);
});

test('an end that no member has stored fails', async (t) => {
  const { begin, end, list } = await start(1);
  await begin();
  refuseNextWrite(t, 'IO_ERROR');
  await rejects(end(), { code: 'NO_ANSWER' });
  deepEqual(await list(), BEGUN);
});

test('only the purges since the begin make slots doubtful, also after restarts', async () => {
  const { s, begin, survey } = await start(4);
  await setAndDelete(s, 'before');
  await s.world.runFor(PURGED_MS);
  await begin();
  await setAndDelete(s, 'deleted');
  await s.send('n3', 'SET', 'expired', 'value', 'PX', 1);
  await s.world.runFor(100);
  const slots = slotsOf('deleted', 'expired');
  deepEqual(await survey(), { dated: slots, doubtful: [] });
  await s.world.runFor(PURGED_MS);
  for (const name of ['n1', 'n2', 'n3', 'n4']) s.cluster.crash(name);
  for (const name of ['n1', 'n2', 'n3', 'n4']) await s.world.settle(s.cluster.start(name));
  await s.world.runFor(REPAIRED_MS);
  deepEqual(await survey(), { dated: [], doubtful: slots });
});

test('a restart makes no slot doubtful whose keys have yet to expire', async () => {
  const { s, begin, survey } = await start(3);
  await begin();
  const sessions = Array.from({ length: 20 }, (_, at) => `session:${at}`);
  for (const key of sessions) await s.send('n2', 'SET', key, 'value', 'EX', 60);
  await setAndDelete(s, 'deleted');
  s.cluster.crash('n3');
  await s.world.settle(s.cluster.start('n3'));
  await s.world.runFor(2 * PURGED_MS);
  deepEqual(await survey(), { dated: [], doubtful: slotsOf('deleted') });
  await s.world.runFor(2 * PURGED_MS);
  deepEqual(await survey(), { dated: [], doubtful: slotsOf('deleted', ...sessions) });
  for (const name of ['n1', 'n2', 'n3']) deepEqual((await s.readDisk(name)).objects.size, 0);
});

test('a delete in a linearizable keyspace makes its slot doubtful at once', async () => {
  const { s, survey } = await start(3, { keyspaces: [LINEAR] });
  await s.world.settle(s.node().loads.restores.begin(new Map([[LINEAR.number, 'backup']])));
  await setAndDelete(new LoadScenario(s.pages, LINEAR.number), 'deleted');
  await s.world.runFor(100);
  deepEqual(await survey(LINEAR.number), { dated: [], doubtful: slotsOf('deleted') });
});

test('a record of 0.6.0 is shown after a start, and doubts every purged slot', async (t) => {
  const { s, begin, kindsOn, list, survey } = await start(1);
  await s.send('n1', 'SET', 'deleted', 'value');
  await s.send('n1', 'DEL', 'deleted');
  await s.world.runFor(PURGED_MS);
  const w = new ByteWriter();
  w.varint(1);
  w.bytes(Buffer.from('backup'));
  writeVector(w, EMPTY_VECTOR);
  const { write } = LogStructuredEngine.prototype;
  function writeEarlierFormat(
    this: LogStructuredEngine,
    ...[changes, ...rest]: Parameters<typeof write>
  ) {
    const earlier = changes.map((change) => {
      const isRecord = change.kind === 'put' && change.key.equals(Buffer.of(0x15, LATEST));
      return isRecord ? { ...change, value: w.view() } : change;
    });
    return write.call(this, earlier, ...rest);
  }
  t.mock.method(LogStructuredEngine.prototype, 'write', writeEarlierFormat);
  await begin();
  s.cluster.crash('n1');
  await s.world.settle(s.cluster.start('n1'));
  await s.world.runFor(REPAIRED_MS);
  deepEqual(kindsOn('n1'), ['unfinished-restore']);
  deepEqual(await list(), BEGUN);
  deepEqual(await survey(), { dated: [], doubtful: slotsOf('deleted') });
});

test('a survey fails if most members could hide a delete', async () => {
  const { s, begin, survey } = await start(3);
  await begin();
  for (const name of ['n2', 'n3']) s.cluster.crash(name);
  await s.world.runFor(REPAIRED_MS);
  await rejects(survey(), { code: 'NOT_ENOUGH_REPLICAS' });
});

test('a member that was down learns of the begin, and of a flush that ends it', async () => {
  const { s, begin, kindsOn, list } = await start(3);
  const withoutN3 = async (change: () => Promise<unknown>) => {
    s.cluster.crash('n3');
    await s.world.runFor(REPAIRED_MS);
    await change();
    await s.world.settle(s.cluster.start('n3'));
    await s.world.runFor(REPAIRED_MS);
  };
  await withoutN3(begin);
  deepEqual(kindsOn('n3'), ['unfinished-restore']);
  await withoutN3(() => s.send('n2', 'FLUSHDB'));
  deepEqual(await list(), NONE);
  deepEqual(['n1', 'n2', 'n3'].flatMap(kindsOn), []);
});

test('a restore is only a note while its load runs', async () => {
  const { s, begin, kindsOn } = await start(3);
  await s.begin();
  await begin();
  deepEqual(kindsOn('n2'), ['restoring']);
  await s.end();
  deepEqual(kindsOn('n2'), ['unfinished-restore']);
  await s.send('n1', 'FLUSHDB');
  deepEqual(kindsOn('n2'), []);
});

test('a restore whose load is refused runs under a lease, for which purges wait', async () => {
  const { s, kindsOn } = await start(3, { keyspaces: [LINEAR], purgePauseMs: 5_000 });
  const { loads } = s.node();
  await setAndDelete(new LoadScenario(s.pages, LINEAR.number), 'deleted');
  const refused = await s.world.settle(loads.begin(LINEAR.number));
  ok('refusal' in refused && refused.leaseTime !== undefined);
  await s.world.settle(loads.renew(LINEAR.number, refused.leaseTime));
  await s.world.settle(loads.restores.begin(new Map([[LINEAR.number, 'backup']])));
  await s.world.runFor(PURGED_MS);
  deepEqual([kindsOn('n2'), s.node('n2').metrics().purging.erased], [['restoring'], 0]);
  await s.world.settle(loads.end(LINEAR.number, refused.leaseTime));
  await s.world.runFor(PURGED_MS);
  deepEqual([kindsOn('n2'), s.node('n2').metrics().purging.erased], [['unfinished-restore'], 1]);
});
