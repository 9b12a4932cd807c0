// Options for runs with power cuts as the only fault: the whole cluster loses power about once a
// second, clients write as fast as they get replies, and no keyspace is flushed. Every acknowledged
// write must therefore exist at the end.

import { onlyFaults } from '../faults/fault-profile.ts';
import { manyKeys } from '../workloads/shared-keys.ts';
import type { ScenarioOptions } from './scenario.ts';

export const POWER_CUTS: Pick<ScenarioOptions, 'load' | 'faultProfile'> = {
  faultProfile: { ...onlyFaults('hasPowerCuts'), powerCutMs: 1_000, downMs: 50 },
  load: {
    clients: 12,
    sessions: 0,
    operations: [400, 600],
    thinkMs: [2, 4],
    keys: manyKeys(40),
    isLasting: true,
    inspectionChance: 0.001,
  },
};
