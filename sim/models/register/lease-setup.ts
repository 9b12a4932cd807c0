// Draws the leases of a run, and the events around them. Each run has only some kinds of events,
// because most events end a lease, and would hide the effect of the others.

import { HONORED_MS, LEASE_MS } from '../../../src/dynamo/replication/register/lease-rules.ts';
import type { SimRandom } from '../../world/sim-random.ts';
import type { LeaseEvent, LeaseEventKind } from './lease-events.ts';
import type { Request, Setup } from './scenario.ts';

/** The greatest number of events of each kind in a run. */
const EVENT_COUNTS: Readonly<Record<LeaseEventKind, number>> = {
  request: 8,
  release: 2,
  adopt: 2,
  repair: 3,
  skip: 6,
  restart: 1,
  wait: 4,
  expire: 2,
  suspend: 1,
};
const ADDED_READS = 4;

/** Most reads move to one replica. Restarts and foreign puts count as faults. */
export function withLeases(setup: Setup, random: SimRandom, hasFaults: boolean): Setup {
  const reader = random.between(0, 2);
  const hasRival = random.chance(0.3);
  const drawNode = (kind: LeaseEventKind) => {
    const isReaders = kind === 'release' || kind === 'skip' || (kind === 'request' && !hasRival);
    return isReaders ? reader : random.between(0, 2);
  };
  const events = (Object.keys(EVENT_COUNTS) as LeaseEventKind[]).flatMap((kind): LeaseEvent[] => {
    const isPossible = kind !== 'restart' || hasFaults;
    if (!isPossible || !random.chance(kind === 'request' ? 0.8 : 0.3)) return [];
    const length = random.between(1, EVENT_COUNTS[kind]);
    return Array.from({ length }, () => ({ kind, node: drawNode(kind) }));
  });
  const read: Request = { name: 'GET', value: 0, path: 'confirmed read', node: reader };
  // The foreign node keeps no copy, so a second put could claim to have seen its first.
  const hasForeignPut = hasFaults && random.chance(0.3);
  const foreign = hasForeignPut ? setup.requests.find(({ path }) => path === 'put') : undefined;
  const requests = setup.requests.slice(0, random.pick([2, 4, 10])).map((request): Request => {
    if (request !== foreign) return request;
    return { ...request, ttlMs: undefined, path: 'foreign put', node: 3 };
  });
  const clockRates = [0, 1, 2].map(() => random.pick([1, HONORED_MS / LEASE_MS]));
  return {
    ...setup,
    holdsCommits: random.chance(0.7),
    requests: [...requests, ...Array.from({ length: ADDED_READS }, () => ({ ...read }))],
    leases: { holder: random.chance(0.6) ? reader : undefined, clockRates, events },
  };
}
