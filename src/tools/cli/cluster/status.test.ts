import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import type { Address, NodeId } from '../../../base/ids.ts';
import { HEALTHY, type MemberStatus } from '../../../cluster/node/status.ts';
import type { StatusPage } from '../../../server/http/admin/status-routes.ts';
import { dataCenterLines, listDataCenterRows } from './data-center-table.ts';
import { largeCommandLines, memberTable, totalLines } from './member-table.ts';
import { healthLines, machineLines, scaleLines, syncLines } from './status.ts';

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
  const figures = {
    release: '0.1.0',
    keys: 1_200,
    storedKeys: 2_400,
    slotsHeld: 16_384,
    dataBytes: 0,
  };
  const members = [
    { ...N1, name: 'n3', isAlive: false, health: { ...health, state: 'down', silentMs: 2_300 } },
    { ...N1, ...figures, name: 'n2', state: 'joining', health: refilled },
    { ...N1, ...figures },
  ] as const;
  const rows = memberTable(members).split('\n');
  deepEqual(
    rows.map((row) => row.split(/ {2,}/).join('|')),
    [
      'Node|State|Address|Release|Keys|Data on disk|Busy|Slots held|Host',
      'n1|up|127.0.0.1:7001|0.1.0|2,400|0 B|40%|100.0%|n1',
      'n2|up, joining, rebuilding|127.0.0.1:7001|0.1.0|2,400|0 B|40%|100.0%|n1',
      'n3|down for 3 s|127.0.0.1:7001|–|–|–|–|–|n1',
    ],
  );
  deepEqual(totalLines(members), ['Data: 2,400 keys, each counted once; 0 B with all copies']);
  deepEqual(totalLines([...members, N1]), [], 'a total without a live node would be too low');
});

test('dead data has a column while a node has much of it', () => {
  const MB = 1024 * 1024;
  const cellsWith = (deadBytes: number) => {
    const members = [
      { ...N1, dataBytes: 100 * MB, deadBytes },
      { ...N1, name: 'n1~2', dataBytes: 100 * MB },
    ];
    const rows = memberTable(members).split('\n');
    return rows.map((row) => row.split(/ {2,}/).slice(5, 7).join('|'));
  };
  deepEqual(cellsWith(25 * MB), ['Data on disk|Dead', '100 MB|25 MB', '100 MB|–']);
  deepEqual(cellsWith(2 * MB), ['Data on disk|Busy', '100 MB|40%', '100 MB|40%']);
});

test('reads from disk and large commands are shown, also beside a node without figures', () => {
  const sizes = { release: '0.6.0', keys: 5, dataBytes: 0 };
  const cache = { bytes: 1, diskReads: 1_234.4, hitPercent: 87.5 };
  const large = { name: 'SUNION', keyspace: 'default', slot: 7, runningMs: 3_900, waiting: 2 };
  const members = [
    { ...N1, ...sizes },
    { ...N1, ...sizes, name: 'n1~2', storedKeys: 9, slotsHeld: 0, cache, largeCommands: [large] },
  ];
  deepEqual(
    memberTable(members)
      .split('\n')
      .map((row) => row.split(/ {2,}/).slice(4).join('|')),
    [
      'Keys|Data on disk|Busy|Slots held|Disk reads/s|Cache hits',
      '–|0 B|40%|–|–|–',
      '9|0 B|40%|0.0%|1,234|87.5%',
    ],
  );
  deepEqual(largeCommandLines(members), [
    'Large command on n1~2: SUNION in slot 7 of keyspace default, for 4 s; 2 commands wait',
  ]);
});

test('the autoscaler has a line only if it is configured', () => {
  deepEqual(scaleLines({ scale: { nodes: 3, wanted: 3 } }), []);
  const scale = {
    nodes: 3,
    wanted: 3,
    range: { min: 3, max: 9 },
    why: 'it waits while n2 is down',
  };
  deepEqual(scaleLines({ scale }), [
    'Autoscaling within 3 to 9 nodes stays at 3: it waits while n2 is down',
  ]);
  deepEqual(scaleLines({ scale: { ...scale, wanted: 5, why: undefined, problem: 'exit 1' } }), [
    'Autoscaling within 3 to 9 nodes goes from 3 to 5: no decision is known yet',
    '  machines do not start or stop: exit 1',
  ]);
});

test('a machine with several processes says how many of them are up', () => {
  const names = ['n2~2', 'n2', 'n1', 'n1~2', 'n3'];
  const members = names.map((name) => ({ ...N1, name, isAlive: name !== 'n2~2' }));
  deepEqual(machineLines({ members }), ['Processes: n1 runs 2, n2 runs 1 of 2']);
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

test('a status without details lists the data centers with their nodes alone', () => {
  const west = { ...N1, dataCenter: 'west', isAlive: false };
  const members = [N1, { ...N1, name: 'n1~2' }, { ...west, name: 'n2' }, { ...west, name: 'n3' }];
  const [table = ''] = dataCenterLines(listDataCenterRows({ members, dataCenters: undefined }));
  deepEqual(table.split('\n'), [
    'Data center  Nodes up',
    'dc1            1 of 1',
    'west           0 of 2',
  ]);
});

test('the headline says so if only plain strings are served', () => {
  const strings = { reads: 'all', writes: 'all' };
  const majority = { reads: 'none', writes: 'none' };
  const served = { isServing: true, reads: 'some', writes: 'some', strings, majority };
  const health = { verdict: 'degraded', conditions: [], rebuilds: [] };
  const page = { ...served, ...health, self: N1, members: [N1] };
  match(
    healthLines(page as unknown as StatusPage).join(),
    /up, plain strings are served, but commands that need a majority are refused/,
  );
});
