import { equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { at, TestServer } from '../../../../test/support/storage/test-engine.ts';
import { SUSPECT_SLOTS, withSuspect } from '../../../../test/support/storage/test-suspect.ts';
import { hasCode } from '../../../base/errors.ts';

test('large values are salvaged only if all of them fit on the disk', async () => {
  const server = new TestServer();
  const { engine, valueBytes } = await withSuspect(server);
  const { directory } = server.machine;
  const leaveFree = async (bytes: number) => {
    directory.setCapacity(directory.usedBytes() + bytes);
    await server.world.runFor(2_000);
  };
  await leaveFree(2 * valueBytes);
  equal(engine.condition().state, 'open');
  const { logBytesWritten } = engine.stats();
  await rejects(server.settle(engine.damage.salvage(at('', 0))), (error) => {
    return hasCode(error, 'DISK_FULL');
  });
  equal(engine.stats().logBytesWritten, logBytesWritten);
  // The space that the first copies take does not stop the others.
  await leaveFree(4.5 * valueBytes);
  for (let slot = 0; slot < SUSPECT_SLOTS; slot++) {
    ok(await server.settle(engine.damage.salvage(at('', slot))));
    await server.world.runFor(1_500);
  }
});
