// Lists the keyspaces of a cluster through its Redis port.

import { Cluster, type ClusterOptions } from '../client/cluster.ts';

export interface ListedKeyspace {
  readonly number: number;
  readonly name: string;
  readonly keys: number;
  readonly isActiveActive?: true;
}

/** Lists the keyspaces of the cluster, ordered by number. */
export async function listKeyspaces(options: ClusterOptions): Promise<ListedKeyspace[]> {
  await using cluster = new Cluster(options);
  return await requestKeyspaces(cluster);
}

export async function requestKeyspaces(cluster: Pick<Cluster, 'send'>): Promise<ListedKeyspace[]> {
  const reply = await cluster.send({ key: undefined, words: ['KV.KEYSPACES'], isRead: true });
  const rows = reply as readonly (readonly [number, Buffer | string, number, unknown?])[];
  return rows.map(([number, name, keys, preset]) => {
    const listed = { number, name: String(name), keys };
    return String(preset) === 'active-active' ? { ...listed, isActiveActive: true } : listed;
  });
}
