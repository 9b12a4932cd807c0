// A shopping cart that survives a partition: two browsers of a customer add items to the same cart
// at the same time through different nodes, and no item is lost.
//
//   npx kvorum dev                                               # in another terminal
//   node node_modules/kvorum/dist/examples/shopping-cart.mjs     # with the installed package
//   node bin/run.js examples/shopping-cart.ts                    # in a checkout
//
// Arguments replace the addresses of the two nodes.
//
// A cart is a set of items in the keyspace `siblings`. A read returns all concurrent versions of
// the cart, and update() writes their union.

import { connect, type KvorumClient } from 'kvorum/client';

const [FIRST = '127.0.0.1:7001', SECOND = '127.0.0.1:7002'] = process.argv.slice(2);
const CART = `cart:${Date.now()}`;

async function main(): Promise<void> {
  const phone = await connect({ nodes: [FIRST], keyspace: 'siblings' });
  const laptop = await connect({ nodes: [SECOND], keyspace: 'siblings' });
  try {
    // Both clients write with the context of the empty cart. As in a partition, neither client sees
    // the other's write.
    const { context } = await phone.get(CART);
    await phone.put(CART, JSON.stringify(['milk']), { context });
    await laptop.put(CART, JSON.stringify(['eggs']), { context });

    const { values } = await phone.get(CART);
    console.log('concurrent carts (siblings):', values.map(String).join(' and '));

    await add(laptop, 'bread');
    const { values: merged } = await phone.get(CART);
    console.log('merged cart after the next update:', merged.map(String).join(' and '));
  } finally {
    await Promise.all([phone.close(), laptop.close()]);
  }
}

/** Adds an item to the union of all siblings. */
async function add(client: KvorumClient, item: string): Promise<void> {
  await client.update(CART, (carts) => {
    const items = new Set(carts.flatMap((cart): string[] => JSON.parse(String(cart))));
    return JSON.stringify([...items.add(item)].sort());
  });
}

await main();
