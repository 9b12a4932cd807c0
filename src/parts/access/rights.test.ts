import { deepEqual, equal, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { CATALOG } from '../../server/resp/command-table.ts';
import { Rights } from './rights.ts';
import { newUser, rulesOf } from './user.ts';
import { applyAclRules, parseUserRules } from './user-rules.ts';

const userWith = (rules: string) => applyAclRules(newUser('u'), rules.split(' '), CATALOG);
const rightsOf = (rules: string) => new Rights(userWith(rules), CATALOG);

test('a rule that denies a Redis command also denies its KV equivalent', () => {
  const own = [...CATALOG.categories.keys()].filter((name) => name.startsWith('kv.'));
  const denied = (rules: string) => own.filter((name) => !rightsOf(rules).allows(name)).join(' ');
  equal(denied('+@all -del'), 'kv.del');
  equal(denied('+@all -get'), 'kv.get kv.explain');
  equal(denied('+@read +@write +@connection +info -@string'), 'kv.get kv.put kv.explain');
  equal(denied('+@all -@keyspace'), 'kv.del kv.keyspaces kv.scan');
  equal(
    denied('+@all -get -set -del -scan -dbsize -hello -info -ft.info'),
    own.join(' '),
    'each has an equivalent',
  );
  equal(denied('+@all -del +del'), '');
  equal(denied('+@all -del +kv.del'), '', 'a later rule can allow it by name');
  equal(denied('+@read +@connection +info +kv.put +kv.del -del'), 'kv.del');
});

test('SELECT rules also restrict requests that name their keyspace', () => {
  const selectable = (rules: string) => [0, 1, 2].filter((n) => rightsOf(rules).maySelect(n));
  deepEqual(selectable('+@all -select'), [0]);
  deepEqual(selectable('+@all -@connection'), [0]);
  deepEqual(selectable('+@read +select|2'), [0, 2]);
  deepEqual(selectable('+@all -select +select'), [0, 1, 2]);
  deepEqual(selectable('+kv.get'), [0, 1, 2]);
});

test('a user may have tens of thousands of patterns, but only a thousand selectors', () => {
  const patterns = Array.from({ length: 20_000 }, (_, index) => `~${index} &${index}`).join(' ');
  const { rights } = userWith(`${patterns} %R~7 &7`);
  deepEqual([rights.keys.length, rights.channels.length], [20_000, 20_000]);
  equal(userWith('(+get) '.repeat(1_000)).selectors.length, 1_000);
  throws(() => userWith('(+get) '.repeat(1_001)), /at most 1000 selectors/);
});

test('a user with read and write access to `*` and other patterns round-trips', () => {
  for (const rules of ['%R~* %W~* ~a', '%R~* ~a %W~*', '%RW~* %R~a', '(%RW~* ~a +get)']) {
    deepEqual(parseUserRules('u', rulesOf(userWith(rules))), userWith(rules), rules);
  }
});
