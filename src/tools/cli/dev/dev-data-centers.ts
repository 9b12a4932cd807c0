// Assigns the nodes of a development cluster to data centers, as --dcs demands:
//
//   east=3,west=2   n1 to n3 are in the east, and n4 and n5 in the west
//   east,west       the nodes of --nodes are divided equally

import { badOption } from '../../../base/errors.ts';
import { sum } from '../../../base/lists/sums.ts';

/** The data center of a node without --dc. */
export const DEFAULT_DATA_CENTER = 'dc1';
/** Requests name a node or a data center in the same place, so the names must differ. */
const NODE_NAME = /^n\d+$/;
const NAME = /^[\p{L}\p{N}][\p{L}\p{N}_.-]{0,63}$/u;
const COUNTS_FIX = 'Write the number of nodes after each name: east=3,west=3.';

/** Maps the names of data centers to their numbers of nodes, in the order of the nodes. */
export type NodeCounts = ReadonlyMap<string, number>;

/** Parses --dcs. Returns undefined if it has no counts. Throws BAD_OPTION. */
export function parseNodeCounts(dcs: string | undefined): NodeCounts | undefined {
  if (dcs === undefined || !dcs.includes('=')) return undefined;
  const counts = new Map<string, number>();
  for (const part of dcs.split(',')) {
    const [, name, count] = /^([^=]*)=([1-9]\d*)$/.exec(part) ?? [];
    if (name === undefined) {
      throw badOption(`"${part}" in --dcs is not a data center with at least one node`, COUNTS_FIX);
    }
    if (counts.has(name)) throw badOption(`--dcs names ${name} twice`, COUNTS_FIX);
    counts.set(parseDataCenterName(name), Number(count));
  }
  return counts;
}

export function sumNodeCounts(counts: NodeCounts): number {
  return sum([...counts.values()]);
}

/** Validates the name of a new data center. Throws BAD_OPTION. */
export function parseDataCenterName(name: unknown): string {
  if (typeof name === 'string' && NAME.test(name) && !NODE_NAME.test(name)) return name;
  const fix = 'Use up to 64 letters, digits, "-", "_" and ".", but not the name of a node.';
  throw badOption(`${JSON.stringify(name)} cannot be the name of a data center`, fix);
}

/**
 * Returns the data center of each node by its index, for a cluster of `count` nodes. The pattern
 * repeats for nodes that are added later. Throws BAD_OPTION.
 */
export function assignDataCenters(
  dcs: string | undefined,
  count: number,
): (index: number) => string | undefined {
  const counts = parseNodeCounts(dcs);
  if (counts !== undefined) {
    return (index) => {
      let remaining = index % sumNodeCounts(counts);
      for (const [name, nodes] of counts) {
        if (remaining < nodes) return name;
        remaining -= nodes;
      }
      return undefined;
    };
  }
  const names = dcs?.split(',') ?? [];
  if (names.length > count) {
    const why = `--dcs names ${names.length} data centers for ${count} nodes`;
    throw badOption(why, 'Give at least as many --nodes, so that each of them has one.');
  }
  return (index) => names[Math.floor((index * names.length) / count) % names.length];
}

/** Formats the numbers of nodes as --dcs takes them. */
export function formatNodeCounts(
  nodes: readonly { readonly dataCenter: string | undefined }[],
): string {
  const groups = Map.groupBy(nodes, ({ dataCenter }) => dataCenter ?? DEFAULT_DATA_CENTER);
  return [...groups].map(([name, { length }]) => `${name}=${length}`).join(',');
}
