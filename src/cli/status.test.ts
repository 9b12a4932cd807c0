import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { Address, NodeId } from '../base/ids.ts';
import { HEALTHY, type MemberStatus } from '../node/store.ts';
import { memberTable, syncLines } from './status.ts';

const N1: MemberStatus = {
  ...{ id: 'd9fd8819' as NodeId, name: 'n1', state: 'in', isAlive: true, slots: 8192 },
  ...{ host: 'n1', rack: 'rack1', dataCenter: 'dc1', capacity: 1 },
  ...{ clientAddress: '127.0.0.1:7001' as Address, httpAddress: '127.0.0.1:8001' as Address },
  peerAddress: '127.0.0.1:9001' as Address,
  health: { ...HEALTHY, load: { ...HEALTHY.load, busyPercent: 40 } },
};

test('a rebuilding node is marked, and a node that is down shows no load', () => {
  const { health } = N1;
  const refilled = { ...health, load: { ...health.load, isRebuilding: true } };
  const rows = memberTable([
    { ...N1, name: 'n3', isAlive: false, health: { ...health, state: 'down' } },
    { ...N1, name: 'n2', health: refilled },
    N1,
  ]).split('\n');
  const matches = rows.slice(1).map((row) => /^(\S+) +(\S+) +\S+ +(\D+?) +– +– +(\S+)/.exec(row));
  deepEqual(
    matches.map((found) => found?.slice(1).join()),
    ['UN,n1,alive,40%', 'UN,n2,alive rebuilding,40%', 'DN,n3,down,–'],
  );
});

test('the sync line shows when the replicas were last in sync', () => {
  const self = { id: 'd9fd8819', name: 'n1', stage: 'serving' } as const;
  const lineOf = (slotsDiffering: number, oldestSlotMs: number) => {
    const sync = { n2: { inSyncMs: 50_000, slotsDiffering, oldestSlotMs } };
    return syncLines({ sync, self, slotsRefilling: 0 }, 60_000).join();
  };
  const copies = 'Copies of n1, compared: n2';
  equal(lineOf(0, 50_000), `${copies} in sync as of 10 s ago`);
  equal(lineOf(7, 30_000), `${copies} 7 slots differed, the oldest was in sync 30 s ago`);
  equal(lineOf(7, 0), `${copies} 7 slots differed, some since they were first compared`);
});
