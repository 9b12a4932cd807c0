// Lists the keyspaces of a cluster through its Redis port.

import { Cluster, type ClusterOptions } from '../client/cluster.ts';

export interface ListedKeyspace {
  readonly number: number;
  readonly name: string;
  readonly keys: number;
  readonly isActiveActive?: true;
  /** The default time to live of strings. */
  readonly ttlMs?: number;
}

/** Lists the keyspaces of the cluster, ordered by number. */
export async function listKeyspaces(options: ClusterOptions): Promise<ListedKeyspace[]> {
  await using cluster = new Cluster(options);
  return await requestKeyspaces(cluster);
}

export async function requestKeyspaces(cluster: Pick<Cluster, 'send'>): Promise<ListedKeyspace[]> {
  const reply = await cluster.send({ key: undefined, words: ['KV.KEYSPACES'], isRead: true });
  const rows = reply as readonly (readonly [number, Buffer | string, number, ...unknown[]])[];
  return rows.map(([number, name, keys, ...options]) => {
    const words = options.map(String);
    const ttlAt = words.indexOf('ttl');
    return {
      number,
      name: String(name),
      keys,
      ...(words.includes('active-active') && { isActiveActive: true }),
      ...(ttlAt >= 0 && { ttlMs: Number(words[ttlAt + 1]) }),
    };
  });
}

export function findListed(listed: readonly ListedKeyspace[] | undefined, nameOrNumber: string) {
  return listed?.find(({ name, number }) => [name, String(number)].includes(nameOrNumber));
}
