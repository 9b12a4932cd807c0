// Runs the oracle of races.ts for all pairs of commands and for each kind of keyspace.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import {
  DEFAULT_KEYSPACE,
  PRESETS,
  SIBLINGS_KEYSPACE,
} from '../../src/dynamo/protocol/keyspace.ts';
import { isThorough, seedsFrom } from '../../test/support/inputs/test-repeats.ts';
import { findRaceAnomalies, hasSet, type Race, type RaceOptions } from './races.ts';

const TWO_DATA_CENTERS = {
  nodes: 6,
  dataCenters: ['east', 'east', 'east', 'west', 'west', 'west'],
  keyspace: {
    ...DEFAULT_KEYSPACE,
    ...PRESETS['each-quorum'](6),
    copies: { east: 3, west: 3 },
  },
} as const;

const CLUSTERS: Readonly<Record<string, Omit<RaceOptions, 'repeats'>>> = {
  'on six nodes': { nodes: 6 },
  'where siblings are kept': {
    nodes: 3,
    keyspace: { ...SIBLINGS_KEYSPACE, number: DEFAULT_KEYSPACE.number },
  },
  'in a linearizable keyspace': {
    nodes: 3,
    keyspace: { ...DEFAULT_KEYSPACE, isLinearizable: true, isSloppy: false },
  },
  'in two data centers': TWO_DATA_CENTERS,
};

test('any two commands that race on one key end in a serial order', async () => {
  for (const seed of seedsFrom(1, 1)) {
    deepEqual(await findRaceAnomalies(seed, { nodes: 3, repeats: 0 }), []);
  }
});

for (const [where, cluster] of Object.entries(CLUSTERS)) {
  test(`racing commands end in a serial order ${where}`, async () => {
    // Outside the release suite, every command races with SET, in a third of the states.
    let count = 0;
    const only = (race: Race) => isThorough || (hasSet(race) && count++ % 3 === 0);
    deepEqual(await findRaceAnomalies(2, { ...cluster, repeats: 1, only }), []);
  });
}
