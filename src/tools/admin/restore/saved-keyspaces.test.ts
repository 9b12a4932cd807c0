import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { parse } from 'smol-toml';
import { Value } from 'typebox/value';
import { ConfigSchema, type KeyspaceTable } from '../../config/config-schema.ts';
import { parseKeyspaces } from '../../config/keyspace-list.ts';
import { compareKeyspaces, printKeyspaces } from './saved-keyspaces.ts';

const TABLES: readonly KeyspaceTable[] = [
  { number: 0, name: 'default', n: { east: 3, west: 2 }, preset: 'local-quorum', ttl: '30d' },
  { number: 2, name: 'locks', consistency: 'linearizable' },
  { number: 3, name: 'tags', merge: 'set-union', 'merge-limit': '20ms', 'siblings-max': 7 },
  { number: 4, name: 'carts', merge: './cart.ts', 'merge-limit': '50ms', 'object-max': '2mb' },
  { number: 40, name: 'cache', r: 1, w: 'all', quorum: 'strict', durability: 'interval' },
];

function define(tables: readonly KeyspaceTable[]) {
  return parseKeyspaces(tables, { path: 'kvorum.toml', at: () => 'kvorum.toml' });
}

test('the printed tables define the same keyspaces again', () => {
  const config = Value.Parse(ConfigSchema, structuredClone(parse(printKeyspaces(define(TABLES)))));
  deepEqual(define(config.keyspaces ?? []), define(TABLES));
  deepEqual(compareKeyspaces(define(TABLES), define(TABLES)), []);
});

test('differences that change results are distinguished from deployment settings', () => {
  const current = define([
    TABLES[0] as KeyspaceTable,
    { number: 2, name: 'locks' },
    { number: 3, name: 'tags', merge: 'max' },
    { ...(TABLES[4] as KeyspaceTable), n: 1 },
  ]);
  const differences = compareKeyspaces(define(TABLES), current);
  deepEqual(
    differences.map(({ name, changesMeaning }) => [name, changesMeaning]),
    [
      ['locks', true],
      ['tags', true],
      ['carts', true],
      ['cache', false],
    ],
  );
});
