import { deepEqual, equal, throws } from 'node:assert/strict';
import { test } from 'node:test';
import {
  ACTIVE_ACTIVE,
  DEFAULT_KEYSPACE,
  SIBLINGS_KEYSPACE,
} from '../../dynamo/protocol/keyspace.ts';
import { createKeyspaceFormat, optionsOf } from './keyspace-options.ts';

test('the order survives other changes and the options of a backup, until it is set back', () => {
  const format = createKeyspaceFormat([]);
  const altered = format.alter(format.alter(DEFAULT_KEYSPACE, { order: 'key' }), { ttl: '1m' });
  const restored = format.create(altered, optionsOf(altered), DEFAULT_KEYSPACE);
  equal(restored.order, 'key');
  equal(format.alter(restored, { order: 'connection' }).order, undefined);
});

test('the preset active-active survives other changes and backups, until it is replaced', () => {
  const format = createKeyspaceFormat([]);
  const entered = format.alter(SIBLINGS_KEYSPACE, { preset: 'active-active' });
  const altered = format.alter(entered, { n: { east: 3, west: 3 }, ttl: '1m' });
  const restored = format.create(altered, optionsOf(altered), DEFAULT_KEYSPACE);
  deepEqual(restored, { ...altered, ...ACTIVE_ACTIVE });
  for (const changes of [{ preset: 'quorum' }, { consistency: 'linearizable' }] as const) {
    const { isActiveActive, order, r } = format.alter(restored, changes);
    deepEqual([isActiveActive, order, r], [undefined, undefined, 4]);
  }
});

test('options that contradict the preset active-active are rejected by name', () => {
  const format = createKeyspaceFormat([]);
  const preset = 'active-active';
  const current = format.alter(DEFAULT_KEYSPACE, { preset });
  const contradictions = [
    { r: 1 },
    { w: 'each-quorum' },
    { order: 'connection' },
    { 'conflict-rule': 'siblings' },
    { merge: 'max' },
  ] as const;
  for (const option of contradictions) {
    const message = new RegExp(`has ${Object.keys(option)} = ".*" and preset = "active-active"`);
    throws(() => format.create(current, { preset, ...option }, DEFAULT_KEYSPACE), { message });
    throws(() => format.alter(current, option), { message });
  }
  throws(() => format.alter(current, { preset, consistency: 'linearizable' }), /linearizable/);
});
