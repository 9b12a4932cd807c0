// A mock must not outlive its test, because test files share processes.

import { equal } from 'node:assert/strict';
import { test } from 'node:test';

test('a method that was mocked twice is restored', async (t) => {
  const target = { read: () => 'original' };
  await t.test('with both mocks', ({ mock }) => {
    mock.method(target, 'read', () => 'first');
    mock.method(target, 'read', () => 'second');
    equal(target.read(), 'second');
  });
  equal(target.read(), 'original');
});
