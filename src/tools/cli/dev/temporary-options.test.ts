// Tests the validation of the options of startCluster().

import { deepEqual, throws } from 'node:assert/strict';
import { resolve } from 'node:path';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { stringify } from 'smol-toml';
import { readOrExpectedError } from '../../../../test/support/inputs/test-fuzz.ts';
import { parseTemporaryOptions } from './temporary-options.ts';

test('invalid options are explained', () => {
  for (const [options, message] of [
    [3, /is 3, not an object/],
    [{ node: 3 }, /no option "node"/],
    [{ nodes: 17 }, /"nodes" cannot be 17/],
    [{ dataCenters: ['east'] }, /"dataCenters" is \["east"\], not an object/],
    [{ dataCenters: {} }, /nodes in "dataCenters" cannot be 0/],
    [{ dataCenters: { east: 9, west: 9 } }, /nodes in "dataCenters" cannot be 18/],
    [{ dataCenters: { east: 1, west: 0 } }, /"west" in "dataCenters" cannot be 0/],
    [{ dataCenters: { 'a=1,b': 1 } }, /cannot be the name of a data center/],
    [{ dataCenters: { east: 1 }, nodes: 2 }, /"nodes" is 2, but "dataCenters" has 1/],
    [{ delayMs: 40 }, /"delayMs" applies between data centers/],
    [{ keyspaces: [{ n: { east: [] } }] }, /"east" in "n" in keyspaces\[0\] cannot be \[\]/],
    [{ port: '6379' }, /"port" cannot be "6379"/],
    [{ port: 65_000 }, /"port" cannot be 65000/],
    [{ password: '' }, /"password" is empty/],
    [{ keyspaces: ['locks'] }, /keyspaces\[0\] is "locks"/],
    [{ settings: { nodeId: 'a' } }, /cannot set "nodeId"/],
    [{ settings: { maxmemory: null } }, /"maxmemory" in "settings" cannot be null/],
  ] as const) {
    throws(() => parseTemporaryOptions(options), { code: 'BAD_OPTION', message });
  }
});

test('a merge module is relative to the working directory', () => {
  const { configuration } = parseTemporaryOptions({
    keyspaces: [{ merge: './a.ts' }, { merge: 'max' }],
  });
  deepEqual(configuration.keyspaces, [{ merge: resolve('a.ts') }, { merge: 'max' }]);
});

test('any JSON gives a configuration file or a BAD_OPTION', async () => {
  const any = fc.jsonValue({ maxDepth: 2 });
  const options = fc.record(
    { nodes: any, dataCenters: any, settings: any, keyspaces: any },
    { requiredKeys: [] },
  );
  await fc.assert(
    fc.property(options, (input) => {
      readOrExpectedError(
        () => stringify(parseTemporaryOptions(input).configuration),
        ['BAD_OPTION'],
      );
    }),
  );
});
