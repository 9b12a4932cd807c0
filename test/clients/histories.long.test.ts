// One order explains all that concurrent clients see, on each shape (test/support/histories).

import { fail } from 'node:assert/strict';
import { test } from 'node:test';
import { generatePlan, MIX_NAMES } from '../support/histories/generated-pipelines.ts';
import { findViolation } from '../support/histories/history-checker.ts';
import { recordHistory } from '../support/histories/history-recorder.ts';
import { listExcuses } from '../support/histories/order-rules.ts';
import { electLeaders, SocketTarget } from '../support/histories/socket-target.ts';
import { isThorough, seedsFrom } from '../support/inputs/test-repeats.ts';
import { IS_PARTITIONED } from '../support/shapes/shaped-cluster.ts';
import { LINEARIZABLE_DATABASE, useSharedCluster } from '../support/shapes/shared-cluster.ts';

const DEFAULT_KEYSPACE_SEEDS = isThorough ? 6 : 3;

for (const database of [0, LINEARIZABLE_DATABASE]) {
  test(`one order explains each history of database ${database}`, async (t) => {
    const cluster = await useSharedCluster(t);
    const ports = cluster.endpoints.map(({ port }) => port);
    const isLinearizable = database === LINEARIZABLE_DATABASE;
    const excuses = listExcuses({ isLinearizable, isSpread: IS_PARTITIONED });
    await electLeaders(ports, database);
    await Promise.all(
      MIX_NAMES.map(async (mix) => {
        const target = new SocketTarget(ports, database);
        t.after(() => target.close());
        for (const seed of seedsFrom(1, isLinearizable ? 2 : DEFAULT_KEYSPACE_SEEDS)) {
          const history = await recordHistory(target, generatePlan(mix, seed));
          const violation = findViolation(history, excuses);
          if (violation !== undefined) fail(violation);
        }
      }),
    );
  });
}
