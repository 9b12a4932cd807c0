// An application with the address of one node polls a flag and a hash of limits, so that this node
// gets the read leases. An operator changes both through any node, and expects to see that at once.

import { expectReply, type Round } from './pattern.ts';

/** The rounds of this time use the same node. */
const NODE_MS = 10_000;
const CHANGES = 4;
const POLLS = { perChange: 15, gapMs: 15 };

export async function playFeatureFlags(round: Round): Promise<void> {
  const { clients, id, world } = round;
  const { nodes } = clients;
  const node = nodes[Math.floor(world.nowMs / NODE_MS) % nodes.length] as string;
  const flag = `${id}:flag`;
  const limits = `${id}:limits`;
  const client = clients.connect(node, 'a reader of flags');
  for (let value = 1; value <= CHANGES; value++) {
    await clients.send('HSET', limits, 'rate', value);
    await clients.send('SET', flag, value);
    for (let poll = 0; poll < POLLS.perChange; poll++) {
      const command = poll % 2 === 0 ? ['GET', flag] : ['HGET', limits, 'rate'];
      const [reply] = await clients.sendOn(client, [command]);
      expectReply(round, reply!, `${value}`);
      await world.sleep(POLLS.gapMs);
    }
  }
  client.onClose = () => undefined;
  client.close();
  await clients.send('DEL', flag, limits);
}
