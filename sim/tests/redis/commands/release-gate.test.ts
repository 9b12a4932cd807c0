// A command with the trait `release` is refused until all members run that release.

import { equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { OLDEST_RELEASE, OWN_RELEASE } from '../../../../src/base/release.ts';
import { findCommand } from '../../../../src/server/resp/command-table.ts';
import type { ReplyError } from '../../../cluster/redis-client.ts';
import { beginSearch } from '../../../scenarios/test-search-scenario.ts';

test('a new command waits for the upgrade, also in a transaction and in a script', async (t) => {
  const found = findCommand([Buffer.from('SADD')]);
  ok(found.kind === 'command');
  t.mock.property(found.command.traits, 'release', OWN_RELEASE);
  const { cluster, scenario, world } = await beginSearch(3, { release: OLDEST_RELEASE });
  const add = ['SADD', 'set', 'member'];
  const script = ['EVAL', 'return redis.call(unpack(ARGV))', '1', 'set', ...add];
  for (const words of [add, script]) {
    match(await scenario.errorOf('n1', ...words), /SADD needs release 0\.8\.0.*\[NOT_UPGRADED\]/);
  }
  const reply = await scenario.sendAll('n1', [['MULTI'], ['SET', 'set', 'text'], add, ['EXEC']]);
  match((reply as ReplyError).text, /^EXECABORT/);

  cluster.release = OWN_RELEASE;
  for (const name of cluster.names) cluster.crash(name);
  for (const name of cluster.names) await scenario.start(name);
  await world.runFor(3_000);
  equal(await scenario.send('n1', ...add), 1);
});
