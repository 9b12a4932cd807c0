// Tests how the delays of nodes and of data centers combine.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { NetworkFaults } from './network-faults.ts';

const N1 = { name: 'n1', dataCenter: 'east' };
const N2 = { name: 'n2', dataCenter: 'east' };
const N3 = { name: 'n3', dataCenter: 'west' };
const N4 = { name: 'n4', dataCenter: 'north' };

test('a fault affects the links between data centers, and healing restores the distance', () => {
  const network = new NetworkFaults(40);
  const listFaults = () => [N2, N3, N4].map((peer) => network.faultBetween(N1, peer));
  deepEqual(listFaults(), [undefined, 40, 40]);
  network.delayDataCenter('west', 10);
  deepEqual(listFaults(), [undefined, 10, 40]);
  network.delayDataCenter('east', 0);
  deepEqual(listFaults(), [undefined, 10, undefined]);
  network.delayNode('n1', 5);
  deepEqual(listFaults(), [5, 15, 5]);
  network.isolate(['n1', 'n2']);
  deepEqual(listFaults(), [5, 'cut', 'cut']);
  network.heal();
  deepEqual(listFaults(), [undefined, 40, 40]);
});
