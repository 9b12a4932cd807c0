// A canary for each oracle of the commit model: the real coordinator, with one procedure falsified.

import { abort, decide } from '../../../src/commit/coordinator.ts';
import { COORDINATOR, type Coordinator } from './cluster.ts';
import type { OracleName } from './oracles.ts';

export const CANARIES: Readonly<Record<OracleName, Coordinator>> = {
  'no progress': {
    ...COORDINATOR,
    decide: ({ id, parts }) => decide({ id, parts: parts.map((part) => ({ ...part, grant: '' })) }),
  },
  'left over': { ...COORDINATOR, recover: (_, { id }) => abort(id, []) },
  'not atomic': {
    ...COORDINATOR,
    decide: ({ id, parts }) => decide({ id, parts: parts.slice(1) }),
  },
  // The keys that are only read are unlocked too early, which allows write skew.
  'not strictly serializable': {
    ...COORDINATOR,
    *decide({ id, parts }) {
      const read = parts.filter(({ writes }) => writes.length === 0).map(({ group }) => group);
      yield* abort(id, read);
      return yield* decide({ id, parts: parts.filter(({ writes }) => writes.length > 0) });
    },
  },
};
