// A shopping cart is a JSON document with a time to live. Two clients add items to it, and each
// sees its own item at once. The cart grows out of its head into a page.

import { expectEvents, expectReply, type Round } from './pattern.ts';

const ITEMS = 3;
const THINK_MS = 100;
const TTL_MS = 300;
const NOTE = '.'.repeat(600);

export async function playDocument(round: Round): Promise<void> {
  const { clients, id: key, lifetimes, random, world } = round;
  const created = await lifetimes.measure(() => clients.send('JSON.SET', key, '$', '{"items":[]}'));
  const addItems = async (buyer: string) => {
    for (let item = 0; item < ITEMS; item++) {
      await world.sleep(random.exponential(THINK_MS));
      const name = buyer + item;
      await clients.send('JSON.ARRAPPEND', key, '$.items', JSON.stringify({ name, note: NOTE }));
      const found = await clients.send('JSON.GET', key, `$.items[?(@.name == "${name}")].name`);
      expectReply(round, found, `["${name}"]`);
    }
  };
  await Promise.all([addItems('ann'), addItems('bob')]);
  expectReply(round, await clients.send('JSON.ARRLEN', key, '$.items'), [2 * ITEMS]);
  const set = await lifetimes.measure(() => clients.send('PEXPIRE', key, TTL_MS));
  await lifetimes.waitForEnd({ key, ttlMs: TTL_MS, set });
  const additions = new Array<string>(2 * ITEMS).fill('json.arrappend');
  const texts = ['json.set', ...additions, 'expire', 'expired'];
  expectEvents(round, { name: key, fromMs: created.fromMs, texts });
}
