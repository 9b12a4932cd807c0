// Finds the primaries of a Redis or Valkey cluster, and whether its slots are moving.

import { type Address, SLOT_COUNT } from '../../../../base/ids.ts';
import { announcedAddress, type SourceServers } from './source-servers.ts';

export type SlotRange = readonly [first: number, last: number];

export interface ClusterLayout {
  /** The slots of each primary in ascending order. They overlap while the primaries disagree. */
  readonly slotsByOwner: ReadonlyMap<Address, readonly SlotRange[]>;
  /** The primaries that own slots, and those that are receiving their first slot. */
  readonly primaries: readonly Address[];
  /** A fingerprint of the slot assignment. It changes when a slot changes owner. */
  readonly fingerprint: string;
  /** Whether keys may be moving between primaries one by one. */
  readonly isMigrating: boolean;
  /** Whether every slot has an owner. */
  readonly isCovered: boolean;
}

type SlotRow = readonly [first: number, last: number, owner: readonly [Buffer | null, number]];

export async function readLayout(servers: SourceServers, seed: Address): Promise<ClusterLayout> {
  const primaries = new Set<Address>();
  const ranges = new Map<string, { readonly owner: Address; readonly range: SlotRange }>();
  const owned = new Uint8Array(SLOT_COUNT);
  let isMigrating = false;
  const addOwnersKnownTo = async (address: Address) => {
    const rows = await servers.require({ address, database: '0' }, 'CLUSTER', 'SLOTS');
    for (const [first, last, [host, port]] of rows as readonly SlotRow[]) {
      const owner = announcedAddress(String(host ?? ''), port, address);
      primaries.add(owner);
      owned.fill(1, first, last + 1);
      ranges.set(`${first}-${last} ${owner}`, { owner, range: [first, last] });
    }
  };
  await addOwnersKnownTo(seed);
  // Every primary is queried, because it knows best which slots it has handed over, and only it
  // knows which slots it is migrating. The loop also visits the primaries that it adds.
  for (const address of primaries) {
    await addOwnersKnownTo(address);
    const nodes = await servers.send({ address, database: '0' }, 'CLUSTER', 'NODES');
    const targets = Buffer.isBuffer(nodes) ? migrationTargets(String(nodes), address) : undefined;
    for (const target of targets ?? []) primaries.add(target);
    isMigrating ||= targets === undefined || targets.length > 0;
  }
  const fingerprint = [...ranges.keys()].sort().join();
  const slotsByOwner = new Map<Address, SlotRange[]>();
  for (const { owner, range } of [...ranges.values()].sort((a, b) => a.range[0] - b.range[0])) {
    slotsByOwner.getOrInsert(owner, []).push(range);
  }
  return {
    primaries: [...primaries],
    slotsByOwner,
    fingerprint,
    isMigrating,
    isCovered: !owned.includes(0),
  };
}

/**
 * Returns the targets of a node's slot migrations. A CLUSTER NODES line is `id host:port@bus flags
 * …`, and `[slot->-id]` marks a migrating slot.
 */
function migrationTargets(nodes: string, queried: Address): Address[] {
  const ids = new Set([...nodes.matchAll(/\[\d+->-(\w+)\]/g)].map(([, id]) => id));
  return [...nodes.matchAll(/^(\w+) (\S*):(\d+)@/gm)]
    .filter(([, id]) => ids.has(id))
    .map(([, , host = '', port]) => announcedAddress(host, Number(port), queried));
}
