// Routes keys as cluster clients do: each key goes to the node that CLUSTER SLOTS names for it.

import { slotOf } from '../../src/dynamo/ring/slot.ts';
import { RespConnection } from '../../src/tools/client/resp-connection.ts';
import { addressOf } from '../../test/support/cluster-fixture.ts';

/** An element of the reply to CLUSTER SLOTS. */
type SlotRange = [first: number, last: number, primary: [host: Buffer, port: number]];

/** Maps the port of each node to its hash tags. */
export type Routes = ReadonlyMap<number, readonly string[]>;

/** Returns hash tags. A tag decides the slot of every key that contains it. */
export function createTags(count: number): string[] {
  return Array.from({ length: count }, (_, id) => `{${id}}`);
}

/** Asks the node at `port` which nodes own the slots of the tags. */
export async function fetchRoutes(port: number, tags: readonly string[]): Promise<Routes> {
  const connection = await RespConnection.open(addressOf(port), { timeoutMs: 60_000 });
  const ranges = await connection.send('CLUSTER', 'SLOTS').finally(() => connection.close());
  const ports: number[] = [];
  for (const [first, last, [, owner]] of ranges as SlotRange[]) {
    for (let slot = first; slot <= last; slot++) ports[slot] = owner;
  }
  return Map.groupBy(tags, (tag) => ports[slotOf(Buffer.from(tag))] as number);
}

/**
 * Gives every node all tags. Each node starts at another tag, or else all nodes would use the same
 * keys at the same time.
 */
export function createStandaloneRoutes(ports: readonly number[], tags: readonly string[]): Routes {
  const routes = ports.map((port, index) => {
    const start = Math.floor((index * tags.length) / ports.length);
    return [port, [...tags.slice(start), ...tags.slice(0, start)]] as const;
  });
  return new Map(routes);
}
