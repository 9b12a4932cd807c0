// Which commands of a pipeline enter the slow log, whose threshold is 10 ms.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { QueueScenario } from '../../../scenarios/test-queue-scenario.ts';

const s = await QueueScenario.start();
const client = await s.connect('n1', 'PING');

/** Returns the logged commands of a pipeline, during which the followers pause for `pauseMs`. */
async function listSlowCommands(commands: string[][], pauseMs: number): Promise<string[][]> {
  // A new connection runs only a few commands at once.
  await s.world.settle(client.sendTogether(commands));
  await s.world.runFor(100);
  await s.run('n1', 'SLOWLOG RESET');
  for (const name of ['n2', 'n3']) s.world.node(name).pause();
  const replies = client.sendTogether(commands);
  await s.world.runFor(pauseMs);
  for (const name of ['n2', 'n3']) s.world.node(name).resume();
  await s.world.settle(replies);
  const entries = (await s.run('n1', 'SLOWLOG GET -1')) as string[][][];
  return entries.map((entry) => entry[3] as string[]);
}

for (const name of ['INCRBY', 'SADD', 'SET']) {
  test(`a pipeline of ${name} shares its wait, and a stall is logged once`, async () => {
    const commands = Array.from({ length: 16 }, (_, key) => [name, `${name}${key}`, '1']);
    const first = commands.slice(0, 1);
    deepEqual(await listSlowCommands(first, 50), first);
    deepEqual(await listSlowCommands(commands, 50), []);
    deepEqual(await listSlowCommands(commands, 250), first);
  });
}
