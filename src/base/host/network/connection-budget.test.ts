import { deepEqual, equal, ok } from 'node:assert/strict';
import { Socket } from 'node:net';
import { test } from 'node:test';
import { ConnectionBudget, NEWCOMERS_MIN } from './connection-budget.ts';

/** Returns the waiting connections of a listener, and a function that adds some. */
function addListener(budget: ConnectionBudget) {
  const sockets = new Set<Socket>();
  budget.trackNewcomers(sockets);
  const accept = (count: number) => {
    return Array.from({ length: count }, () => {
      const socket = new Socket();
      sockets.add(socket);
      budget.makeRoom();
      return socket;
    });
  };
  return { sockets, accept };
}

test('a flood of one listener closes its own oldest connections, and no others', () => {
  const budget = new ConnectionBudget();
  budget.resize(30);
  const [quiet, flooded] = [addListener(budget), addListener(budget)];
  quiet.accept(10);
  const flood = flooded.accept(100);
  deepEqual([quiet.sockets.size, budget.used, budget.refusals], [10, 30, 80]);
  deepEqual(
    flood.filter(({ destroyed }) => !destroyed),
    flood.slice(-20),
  );
  quiet.accept(1);
  deepEqual([quiet.sockets.size, flooded.sockets.size], [11, 19]);
});

test('a listener keeps a few new connections although clients use the whole budget', () => {
  const budget = new ConnectionBudget();
  budget.resize(30);
  budget.track({ count: () => 30, guaranteed: () => 30, close: () => ok(false) });
  const listener = addListener(budget);
  listener.accept(20);
  equal(listener.sockets.size, NEWCOMERS_MIN);
});

test('the shares leave room for new connections at every capacity', () => {
  const budget = new ConnectionBudget(10_000);
  for (let capacity = 16; capacity < 70_000; capacity += 7) {
    budget.resize(capacity);
    ok(budget.redisClientsMax + budget.httpRequestsMax + budget.spoolFilesMax < capacity);
  }
  equal(budget.redisClientsMax, 10_000);
});
