import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { SimWorld } from '../../../../sim/world/sim-host.ts';
import { readWhole, replaceWhole } from './whole-file.ts';

test('a replaced file survives a power cut', async () => {
  const world = new SimWorld(1);
  const machine = world.node('n1');
  for (let version = 1; version <= 20; version++) {
    await world.settle(replaceWhole(machine.boot().disk, 'record', Buffer.from(`${version}`)));
    machine.crash();
    equal(String(await world.settle(readWhole(machine.boot().disk, 'record'))), `${version}`);
    machine.crash();
  }
});
