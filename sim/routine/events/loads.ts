// An import that loads tables into the keyspace of the clients.

import { deepEqual, ok } from 'node:assert/strict';
import type { Node } from '../../../src/cluster/node/node.ts';
import { LATEST } from '../../cluster/cluster.ts';
import { createFields, encodeBatch, sortBySlot } from '../../cluster/load-batches.ts';
import type { EventContext } from './event.ts';

const BATCHES = 4;
const KEYS_PER_BATCH = 25;

export async function loadTables({ cluster, random, world }: EventContext) {
  const { loads } = cluster.node(random.pick(cluster.names)) as Node;
  const begun = await loads.begin(LATEST);
  ok(!('refusal' in begun), JSON.stringify(begun));
  const { time } = begun;
  const source = Array.from({ length: BATCHES * KEYS_PER_BATCH }, (_, at) => {
    const key = `loaded:${time}:${at}`;
    return at % 10 === 0 ? { key, fields: createFields(20) } : { key, strings: ['v'] };
  });
  for (const keys = sortBySlot(source); keys.length > 0; await world.sleep(500)) {
    const batch = encodeBatch(keys.splice(0, KEYS_PER_BATCH));
    const result = await loads.load({ keyspace: LATEST, time, batch });
    deepEqual(result, { keys: KEYS_PER_BATCH, exceptions: [] });
  }
  await loads.end(LATEST, time);
}
