import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { SimWorld } from '../../../sim/world/sim-host.ts';
import type { Address } from '../../base/ids.ts';
import { isNewPod, recordPod } from './pod-file.ts';

const IN_SERVICE = 'kvorum-3.kvorum-nodes.shop.svc:9001' as Address;

test('a pod is new until it is recorded, and always if its manifest lacks the UID', async () => {
  const world = new SimWorld(1);
  const host = world.node('n1').boot();
  const check = (uid: string, address = IN_SERVICE) =>
    world.settle(isNewPod(host.disk, address, uid));
  deepEqual(await check('a1'), true);
  await world.settle(recordPod(host, 'a1'));
  deepEqual([await check('a1'), await check('b2')], [false, true]);
  deepEqual([await check(''), await check('', '10.0.0.4:9001' as Address)], [true, false]);
});
