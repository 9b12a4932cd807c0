// A canary for each oracle of the commit model: the real coordinator, with one procedure falsified.

import { abort, decide } from '../../../src/log/commit/coordinator.ts';
import { COORDINATOR, type Coordinator } from './cluster.ts';
import type { OracleName } from './oracles.ts';

export const CANARIES: Readonly<Record<OracleName, Coordinator>> = {
  'no progress': {
    ...COORDINATOR,
    decide: ({ parts, ...rest }) =>
      decide({ ...rest, parts: parts.map((part) => ({ ...part, grant: '' })) }),
  },
  'left over': { ...COORDINATOR, recover: (_, { id }) => abort(id, []) },
  'not atomic': {
    ...COORDINATOR,
    decide: ({ parts, ...rest }) => decide({ ...rest, parts: parts.slice(1) }),
  },
  // The keys that are only read are unlocked too early, which allows write skew.
  'not strictly serializable': {
    ...COORDINATOR,
    *decide({ parts, ...rest }) {
      const read = parts.filter(({ writes }) => writes.length === 0).map(({ group }) => group);
      yield* abort(rest.id, read);
      return yield* decide({ ...rest, parts: parts.filter(({ writes }) => writes.length > 0) });
    },
  },
};
