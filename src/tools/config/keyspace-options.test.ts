import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { DEFAULT_KEYSPACE } from '../../dynamo/protocol/keyspace.ts';
import { createKeyspaceFormat, optionsOf } from './keyspace-options.ts';

test('the order survives other changes and the options of a backup, until it is set back', () => {
  const format = createKeyspaceFormat([]);
  const altered = format.alter(format.alter(DEFAULT_KEYSPACE, { order: 'key' }), { ttl: '1m' });
  const restored = format.create(altered, optionsOf(altered), DEFAULT_KEYSPACE);
  equal(restored.order, 'key');
  equal(format.alter(restored, { order: 'connection' }).order, undefined);
});
