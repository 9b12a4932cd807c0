// On how many nodes the copies of each keyspace stand. All nodes must agree on it: otherwise one
// would look for keys where another does not write them. So the topology says it as soon as the
// cluster has decided one; before that it is part of the cluster id.

import { KvorumError } from '../base/errors.ts';
import { type Copies, isPlainDatabase, type Keyspace } from '../protocol/keyspace.ts';

/** How many copies a configuration asks for, in all or in each data center. */
export interface KeyspaceCopies {
  readonly number: number;
  readonly name: string;
  readonly copies: number | Copies;
}

/** Databases that nobody configured are left out: they have the copies of the default keyspace. */
export function copiesOf(keyspaces: readonly Keyspace[]): KeyspaceCopies[] {
  const named = keyspaces.filter((keyspace) => !isPlainDatabase(keyspace));
  return named.map(({ number, name, n, copies = n }) => ({ number, name, copies }));
}

/** Throws BAD_OPTION if the configuration of a node does not suit its cluster. */
export function refuseOtherCopies(
  cluster: readonly KeyspaceCopies[],
  node: readonly KeyspaceCopies[],
): void {
  for (const { number, name } of [...cluster, ...node]) {
    const [agreed, own] = [cluster, node].map((each) => placementIn(each, number));
    if (agreed === own) continue;
    const why = `keyspace ${number} ("${name}") has ${agreed} copies in the cluster, not ${own}`;
    throw new KvorumError('BAD_OPTION', why, `Give this node the "n" of the others: ${agreed}.`);
  }
}

/** As text. */
function placementIn(keyspaces: readonly KeyspaceCopies[], number: number): string {
  const found = keyspaces.find((each) => each.number === number);
  const { copies = 0 } = found ?? keyspaces.find((each) => each.number === 0) ?? {};
  if (typeof copies === 'number') return String(copies);
  const places = Object.entries(copies).sort(([a], [b]) => (a < b ? -1 : 1));
  return places.map(([place, count]) => `${place} = ${count}`).join(', ');
}
