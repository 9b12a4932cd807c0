import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { NodeId } from '../../../base/ids.ts';
import { machineOf, processNumberOf } from '../../../base/process-names.ts';
import type { ClusterStatus } from '../../../cluster/node/status.ts';
import { listChanges } from './sentinel-events.ts';
import { buildView } from './sentinel-view.ts';

/** The first letter of a name is the data center. */
const NAMES = ['a1', 'a1~2', 'a10', 'a10~2', 'b1', 'b1~2'] as NodeId[];
const PORTS = { shared: 7001, sentinel: 10_001, replica: 11_001 };

function viewFrom(self: string, down: readonly string[] = [], closedMachine?: string) {
  const members = NAMES.map((name) => ({
    id: name,
    name,
    dataCenter: name[0],
    clientAddress: `${machineOf(name)}:${7001 + 10 * processNumberOf(name)}`,
    isAlive: !down.includes(name),
  }));
  const reports = NAMES.map((sender) => {
    const ports = machineOf(sender) === closedMachine ? { shared: PORTS.shared } : PORTS;
    return [sender, { sender, isReady: true, failoverEpoch: 0, ports, names: [] }] as const;
  });
  return buildView({ members, self } as unknown as ClusterStatus, new Map(reports));
}

test('a machine is listed once, with its shared ports', () => {
  const { replicas = [], sentinels = [] } = viewFrom('a10~2') ?? {};
  const addresses = [...replicas, ...sentinels].map(({ address }) => address);
  deepEqual(addresses, ['a10:11001', 'b1:11001', 'a1:10001', 'b1:10001']);
});

test('only a machine without the two ports lists Redis ports as replicas', () => {
  const listAddresses = (self: string) => {
    const { replicas = [], sentinels = [] } = viewFrom(self, [], 'a10') ?? {};
    return [replicas, sentinels].map((list) => list.map(({ address }) => address).join(' '));
  };
  deepEqual(listAddresses('a10~2'), ['a10:7001 b1:7001', 'a1:7001 b1:7001']);
  deepEqual(listAddresses('a1'), ['b1:11001', 'a10:7001 b1:10001']);
});

test('a Redis port that fails is announced in both of its roles', () => {
  const before = viewFrom('a1', [], 'a1');
  const after = viewFrom('a1', ['b1', 'b1~2'], 'a1');
  ok(before !== undefined && after !== undefined);
  deepEqual(
    listChanges(before, after).map(({ channel, format }) => `${channel} ${format('jobs')}`),
    ['+sdown slave b1:7001 b1 7001 @ jobs a1 7001', '+sdown sentinel b1 b1 7001 @ jobs a1 7001'],
  );
});

test('a machine stays the master while any of its processes is ready', () => {
  equal(viewFrom('a10', ['a1'])?.master.masterAddress, 'a1:7001');
  equal(viewFrom('a10', ['a1', 'a1~2'])?.master.masterAddress, 'a10:7001');
});

test('each data center has its own master', () => {
  equal(viewFrom('b1~2')?.master.masterAddress, 'b1:7001');
});
