import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { TestServer } from '../../../../test/support/storage/test-engine.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { readableEntries } from '../../../dynamo/local-data/readable-entries.ts';
import { PURGE_KEYSPACE } from '../../../dynamo/protocol/keyspace.ts';
import type { Engine } from '../../../parts/storage/engine.ts';
import { EMPTY_LOG, trimmedTo } from '../../raft/log-state.ts';
import { LOG_SLOT, LogStore } from './log-store.ts';

const keyspace = 3 as KeyspaceNumber;
const GROUP = { keyspace, members: [0, 1, 4] };

async function load(engine: Engine): Promise<LogStore> {
  const store = new LogStore(engine);
  for await (const entry of readableEntries(engine, PURGE_KEYSPACE)) store.load(entry);
  return store;
}

test('a new directory stays untrusted if its first run has stored nothing', async () => {
  const server = new TestServer();
  await server.restart();
  const store = await server.settle(load(await server.restart()));
  equal(store.isRecovering, true);
});

test('a log survives a power cut, and its entries reuse a few keys', async () => {
  const server = new TestServer();
  let engine = await server.restart();
  const store = new LogStore(engine);
  const log = store.logOf(GROUP);
  for (let position = 1; position <= 100; position++) {
    const entry = { position, epoch: 2, items: Buffer.from(`items ${position}`) };
    const next = { ...log.state, term: 7, entries: [...log.state.entries, entry] };
    store.save(log, trimmedTo(next, position - 3), 'upkeep');
  }
  await server.settle(engine.whenDurable(log.sequence));
  engine = await server.restart();
  const loaded = await server.settle(load(engine));
  deepEqual(loaded.logOf(GROUP).state, log.state);
  equal(engine.countOf(PURGE_KEYSPACE, LOG_SLOT), 4);

  loaded.discardLoaded();
  await server.settle(engine.whenDurable(engine.lastSequence()));
  const discarded = await server.settle(load(await server.restart()));
  deepEqual([discarded.isRecovering, discarded.logOf(GROUP).state], [true, EMPTY_LOG]);
});

test('terms stay above those that release 967a4e78 has promised for any slot', async () => {
  const server = new TestServer();
  const engine = await server.restart();
  const promise = (slot: number, term: number) => {
    const record = { key: Buffer.from([6, keyspace]), value: Buffer.from([term]) };
    return {
      kind: 'put',
      keyspace: PURGE_KEYSPACE,
      slot: slot as Slot,
      ...record,
      growth: 1,
    } as const;
  };
  engine.write([promise(5, 90), promise(9, 80)]);
  equal((await server.settle(load(engine))).fenceOf(keyspace), 90);
});
