// Topologies for the tests of this folder: drawn by hand, or random.

import * as fc from 'fast-check';
import { type NodeId, SLOT_COUNT } from '../../../src/base/ids.ts';
import { createSeededRng } from '../../../src/dynamo/ring/quota.ts';
import type { Member, Ring } from '../../../src/dynamo/ring/ring.ts';

export type MemberOverrides = Partial<Omit<Member, 'id'>>;

export function memberOf(number: number, overrides: MemberOverrides = {}): Member {
  const id = number.toString(16).padStart(40, '0') as NodeId;
  return { id, host: `h${number}`, rack: 'r', dataCenter: 'dc', capacity: 1, ...overrides };
}

export function membersOf(
  count: number,
  overridesOf: (number: number) => MemberOverrides = () => ({}),
) {
  return Array.from({ length: count }, (_, number) => memberOf(number, overridesOf(number)));
}

/**
 * Creates a ring from a drawing with one letter for each run; `A` is member 0. All runs have the
 * same length, except for the last, which takes the rest. Spaces are ignored.
 */
export function ringFromDrawing(drawing: string, members: readonly Member[]): Ring {
  const letters = [...drawing.replaceAll(' ', '')];
  const length = Math.floor(SLOT_COUNT / letters.length);
  const owners = new Uint16Array(SLOT_COUNT).map((_, slot) => {
    const letter = letters[Math.min(Math.floor(slot / length), letters.length - 1)] as string;
    return letter.charCodeAt(0) - 'A'.charCodeAt(0);
  });
  return { epoch: 1, members, owners };
}

/**
 * Creates a ring with about 4 runs per member in random order, which is worse than any planned
 * ring.
 */
export function shuffledRing(members: readonly Member[], seed: number): Ring {
  const rng = createSeededRng(seed);
  const length = Math.floor(SLOT_COUNT / (4 * members.length));
  const owners = new Uint16Array(SLOT_COUNT);
  for (let slot = 0, run = 0; slot < SLOT_COUNT; slot += length, run++) {
    const owner = run < members.length ? run : rng(members.length);
    owners.fill(owner, slot, slot + length);
  }
  return { epoch: 1, members, owners };
}

/** 1 … 60 members with shared hosts, several racks and data centers, and capacities up to 1 : 4. */
export const anyMembers: fc.Arbitrary<Member[]> = fc
  .record({
    count: fc.integer({ min: 1, max: 60 }),
    perHost: fc.integer({ min: 1, max: 4 }),
    racks: fc.integer({ min: 1, max: 6 }),
    dataCenters: fc.integer({ min: 1, max: 3 }),
    capacities: fc.array(fc.integer({ min: 4, max: 16 }), { minLength: 1, maxLength: 8 }),
    skew: fc.integer({ min: 1, max: 3 }),
  })
  .map(({ count, perHost, racks, dataCenters, capacities, skew }) =>
    membersOf(count, (number) => {
      const host = Math.floor(number / perHost);
      const dataCenter = host % dataCenters;
      // The higher the skew, the more hosts are in the first racks.
      const rack = Math.floor(racks * (((host * 7) % 11) / 11) ** skew);
      const capacity = (capacities[number % capacities.length] as number) / 4;
      return { host: `h${host}`, rack: `r${rack}`, dataCenter: `dc${dataCenter}`, capacity };
    }),
  );
