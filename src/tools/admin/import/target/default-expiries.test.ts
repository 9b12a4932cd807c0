import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { KvorumError } from '../../../../base/errors.ts';
import { DefaultExpiries } from './default-expiries.ts';

test('a failed listing of the keyspaces is repeated, and its result is shared', async () => {
  let listings = 0;
  const expiries = new DefaultExpiries({
    async listKeyspaces() {
      if (++listings === 1) throw new KvorumError('NO_ANSWER', 'a node is silent', 'Wait.');
      return [
        { number: 0, name: 'default', keys: 1 },
        { number: 1, name: 'cache', keys: 2, ttlMs: 60_000 },
      ];
    },
    send: async (_, { key }) => Number(String(key)),
  });
  const explain = (keyspace: string, ttlMs: number) => {
    return expiries.explainExpiryOf({ keyspace, key: Buffer.from(String(ttlMs)) });
  };
  const asked = [explain('cache', 60_000), explain('1', 5), explain('1', 62_000), explain('0', 5)];
  deepEqual([await Promise.all(asked), listings], [[true, true, false, false], 2]);
});
