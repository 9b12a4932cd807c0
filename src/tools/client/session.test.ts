import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import type { Context, Read, Written } from './kv-reply.ts';
import type { KvorumClient } from './kvorum-client.ts';
import { KvorumSession } from './session.ts';

test('a late response does not make a session forget its own write', async () => {
  const { promise: arrival, resolve: arrive } = Promise.withResolvers<void>();
  const fakeClient = {
    async get(): Promise<Partial<Read>> {
      await arrival;
      return { context: 'before' as Context };
    },
    put: async (): Promise<Partial<Written>> => ({ isApplied: true, context: 'after' as Context }),
  };
  const session = new KvorumSession(fakeClient as unknown as KvorumClient);
  const both = [session.get('k'), session.put('k', 'v')];
  await session.put('other', 'v');
  arrive();
  await Promise.all(both);
  deepEqual(new Map(session.token).get(Buffer.from('k').toString('base64')), 'after');
});
