// Tests that the event classes which are enabled do not slow down the writes of other classes.

import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { OpenCommands } from '../../../../../src/redis/services/pubsub/open-commands.ts';
import { QueueScenario } from '../../../../scenarios/test-queue-scenario.ts';

test('MSET and DEL write their keys as a list unless their own events are on', async (t) => {
  const s = await QueueScenario.start(1, { keyspaces: [{ ...DEFAULT_KEYSPACE, order: 'key' }] });
  const open = t.mock.method(OpenCommands.prototype, 'open');
  const countSingleWrites = async (classes: string, command: string) => {
    await s.run('n1', `CONFIG SET notify-keyspace-events ${classes}`);
    open.mock.resetCalls();
    await s.run('n1', command);
    return open.mock.callCount();
  };
  equal(await countSingleWrites('Exg', 'MSET a 1 b 2'), 0);
  equal(await countSingleWrites('Ex$', 'DEL a b'), 0);
  equal(await countSingleWrites('E$', 'MSET a 1 b 2'), 2);
  equal(await countSingleWrites('En', 'MSET a 1 b 2'), 2);
  equal(await countSingleWrites('Eg', 'DEL a b'), 2);
});
