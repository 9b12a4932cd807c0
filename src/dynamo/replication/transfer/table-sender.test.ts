import { equal, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import {
  TransferScenario,
  WHOLE_KEYSPACE,
} from '../../../../test/support/replication/transfer-scenario.ts';
import { TABLES_PER_RECEIVER, TableSender } from './table-sender.ts';

test('a receiver that is down loses its tables to a receiver that waits', async (t) => {
  const scenario = await TransferScenario.open();
  const { receiver, sender, world } = scenario;
  await scenario.putMany(sender, 'key', 100);
  await scenario.flush(sender);
  const { view } = sender.context;
  const tables = new TableSender(sender.context);
  const { order } = receiver.engine.transfers.receive(WHOLE_KEYSPACE);
  const orderTable = async (node: number, id: number) => {
    const request = { id, range: WHOLE_KEYSPACE, order, watermarks: [] };
    return (await world.settle(tables.respond({ kind: 'transfer-write', ...request }, node))).kind;
  };
  const readTable = async (node: number) => {
    const request = { kind: 'transfer-read', id: 0, file: 'table', offset: 0, length: 1 } as const;
    return (await world.settle(tables.respond(request, node))).kind;
  };
  for (const node of [3, 4]) {
    for (let id = 0; id < TABLES_PER_RECEIVER; id++) await orderTable(node, id);
  }
  equal(await orderTable(5, 0), 'transfer-written');
  equal(await orderTable(5, 1), 'transfer-written');
  equal(await orderTable(5, 2), 'transfer-pending');

  t.mock.method(view, 'isAlive', (member: number) => member !== view.memberNumbered(3));
  equal(await orderTable(5, 2), 'transfer-written');
  equal(await readTable(4), 'transfer-bytes');
  await rejects(readTable(3), { code: 'NO_ANSWER' });
});
