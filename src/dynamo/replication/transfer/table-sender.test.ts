import { equal, rejects } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import {
  TransferScenario,
  WHOLE_KEYSPACE,
} from '../../../../test/support/replication/transfer-scenario.ts';
import { TABLES_PER_RECEIVER, TableSender } from './table-sender.ts';

/** Returns a sender that has three tables for each of the nodes 3 and 4, and room for two more. */
async function openBusySender() {
  const scenario = await TransferScenario.open();
  const { receiver, sender, world } = scenario;
  await scenario.putMany(sender, 'key', 100, { bytes: 10_000 });
  await scenario.flush(sender);
  const { view } = sender.context;
  const tables = new TableSender(sender.context);
  const { order } = receiver.engine.transfers.receive(WHOLE_KEYSPACE);
  const respond = (node: number, id: number) => {
    const request = { id, range: WHOLE_KEYSPACE, order, watermarks: [] };
    return tables.respond({ kind: 'transfer-write', ...request }, node);
  };
  const orderTable = async (node: number, id: number) => {
    return (await world.settle(respond(node, id))).kind;
  };
  const readTable = async (node: number) => {
    const request = { kind: 'transfer-read', id: 0, file: 'table', offset: 0, length: 1 } as const;
    return (await world.settle(tables.respond(request, node))).kind;
  };
  const declareDown = (t: TestContext, node: number) => {
    t.mock.method(view, 'isAlive', (member: number) => member !== view.memberNumbered(node));
  };
  for (const node of [3, 4]) {
    for (let id = 0; id < TABLES_PER_RECEIVER; id++) await orderTable(node, id);
  }
  return { declareDown, orderTable, readTable, respond, world };
}

test('a receiver that is down loses its tables to a receiver that waits', async (t) => {
  const { declareDown, orderTable, readTable } = await openBusySender();
  equal(await orderTable(5, 0), 'transfer-written');
  equal(await orderTable(5, 1), 'transfer-written');
  equal(await orderTable(5, 2), 'transfer-pending');

  declareDown(t, 3);
  equal(await orderTable(5, 2), 'transfer-written');
  equal(await readTable(4), 'transfer-bytes');
  await rejects(readTable(3), { code: 'NO_ANSWER' });
});

test('a receiver that is wrongly considered down does not displace its own tables', async (t) => {
  const { declareDown, orderTable, readTable } = await openBusySender();
  await orderTable(5, 0);
  await orderTable(5, 1);
  declareDown(t, 5);
  equal(await orderTable(5, 2), 'transfer-pending');
  equal(await readTable(5), 'transfer-bytes');
});

test('a receiver learns that its table was removed while it was being written', async (t) => {
  const { declareDown, orderTable, respond, world } = await openBusySender();
  await orderTable(5, 0);
  const refused = rejects(respond(5, 1), /the table has been removed/);
  declareDown(t, 5);
  equal(await orderTable(6, 0), 'transfer-written');
  await world.settle(refused);
});
