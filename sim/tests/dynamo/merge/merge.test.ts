// Tests keyspaces with a merge function in a simulated cluster: what reads return and what is
// stored.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { hasCode } from '../../../../src/base/errors.ts';
import type { KeyspaceNumber } from '../../../../src/base/ids.ts';
import type { Node } from '../../../../src/cluster/node/node.ts';
import type { VersionVector } from '../../../../src/dynamo/causality/version-vector.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../../../src/dynamo/protocol/keyspace.ts';
import type { Change, GetOutcome } from '../../../../src/dynamo/protocol/request.ts';
import { SimCluster } from '../../../cluster/cluster.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const SETS = 5 as KeyspaceNumber;
const FIELDS = 6 as KeyspaceNumber;
const KEYSPACES = [DEFAULT_KEYSPACE, merging(SETS, 'set-union'), merging(FIELDS, 'json-fields')];
const key = Buffer.from('k');

function merging(number: KeyspaceNumber, name: string): Keyspace {
  const merge = { name, module: undefined, limitMs: 100 };
  return { ...DEFAULT_KEYSPACE, number, name, conflictRule: 'merge', merge };
}

class MergeFixture {
  readonly world = new SimWorld(1);
  readonly cluster = new SimCluster(this.world, 3, { keyspaces: KEYSPACES });

  async open(): Promise<this> {
    const { world, cluster } = this;
    await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
    await world.runUntil(() => cluster.running().every((n) => n.membersAlive === 3));
    return this;
  }

  node(name: string): Node {
    return this.cluster.node(name) as Node;
  }

  /** Writes with an empty context. */
  async put(value: string, keyspace = SETS, expiresAt = 0): Promise<void> {
    await this.change({ kind: 'put', value: Buffer.from(value), expiresAt }, keyspace);
  }

  async change(change: Change, keyspace = SETS, name = 'n1'): Promise<string> {
    const context = change.kind === 'put' ? { context: [] } : {};
    const request = { keyspace, key, change, ...context, w: 3 };
    return (await this.world.settle(this.node(name).write(request), 5_000)).kind;
  }

  async putWithContext(value: object, context: VersionVector): Promise<void> {
    const change = {
      kind: 'put',
      value: Buffer.from(JSON.stringify(value)),
      expiresAt: 0,
    } as const;
    const request = { keyspace: FIELDS, key, change, context, w: 3 };
    await this.world.settle(this.node('n1').write(request), 5_000);
  }

  async text(name: string, keyspace: KeyspaceNumber): Promise<string> {
    const outcome = await this.get(name, keyspace);
    return outcome.kind === 'found' ? String(outcome.values[0]?.value) : outcome.kind;
  }

  get(name: string, keyspace = SETS, r = 2): Promise<GetOutcome> {
    return this.world.settle(this.node(name).get({ keyspace, key, r }), 5_000);
  }
}

/** Returns the values of a read, followed by its merge report. */
function summarize(outcome: GetOutcome): unknown[] {
  if (outcome.kind !== 'found') return [outcome.kind];
  return [...outcome.values.map(({ value }) => String(value)), outcome.merge ?? 'one'];
}

test('every node returns siblings merged until a client writes the result back', async () => {
  const fixture = await new MergeFixture().open();
  await fixture.put('["milk"]');
  deepEqual(summarize(await fixture.get('n1')), ['["milk"]', 'one']);
  await fixture.put('["eggs"]');
  await fixture.put('["milk","tea"]');
  const merged = ['["eggs","milk","tea"]', { kind: 'merged', siblingsCount: 3 }];
  for (const name of fixture.cluster.names) deepEqual(summarize(await fixture.get(name)), merged);
  const { merges, reads } = fixture.node('n2').metrics();
  deepEqual([merges, reads.repairsSent], [{ merged: 1, failed: 0, late: 0 }, 0]);

  const read = await fixture.get('n3');
  ok(read.kind === 'found');
  const [{ value } = { value: key }] = read.values;
  const put = { kind: 'put', value, expiresAt: 0 } as const;
  const { context } = read;
  const request = { keyspace: SETS, key, change: put, context, condition: 'unchanged' } as const;
  equal((await fixture.world.settle(fixture.node('n3').write(request))).kind, 'ok');
  deepEqual(summarize(await fixture.get('n2', SETS, 3)), ['["eggs","milk","tea"]', 'one']);
});

test('the last writer of each field wins on every node', async () => {
  const fixture = await new MergeFixture().open();
  await fixture.put('{"name":"Ann","town":"Ulm"}', FIELDS);
  await fixture.put('{"town":"Bonn","age":7}', FIELDS);
  await fixture.put('{"age":8}', FIELDS);
  const texts: string[] = [];
  for (const name of fixture.cluster.names) texts.push(await fixture.text(name, FIELDS));
  equal(new Set(texts).size, 1);
  match(texts[0] as string, /^\{"age":8,"name":"Ann","town":"Bonn","\$at":/);
});

test('concurrent writers of different fields do not undo each other', async () => {
  const fixture = await new MergeFixture().open();
  await fixture.put('{"name":"Ann","town":"Ulm","age":7}', FIELDS);
  const read = await fixture.get('n1', FIELDS);
  ok(read.kind === 'found' && read.merge === undefined);
  const seen = JSON.parse(String(read.values[0]?.value));
  await fixture.putWithContext({ ...seen, town: 'Bonn' }, read.context);
  await fixture.putWithContext({ ...seen, age: 8 }, read.context);
  match(await fixture.text('n3', FIELDS), /^\{"age":8,"name":"Ann","town":"Bonn",/);
  // A new expiry does not change the times of fields.
  const expiresAt = fixture.node('n1').wallMs() + 60_000;
  equal(await fixture.change({ kind: 'expire', expiresAt }, FIELDS, 'n2'), 'ok');
  await fixture.putWithContext({ ...seen, name: 'Eve' }, read.context);
  match(await fixture.text('n2', FIELDS), /^\{"age":8,"name":"Eve","town":"Bonn",/);
  await fixture.put('no JSON', FIELDS);
  equal((await fixture.get('n2', FIELDS)).kind, 'found');
});

test('a write returns the merged previous value and replaces nothing else', async () => {
  const fixture = await new MergeFixture().open();
  await fixture.put('["milk"]');
  await fixture.put('["eggs"]');
  const put = { kind: 'put', value: Buffer.from('["tea"]'), expiresAt: 0 } as const;
  const request = { keyspace: SETS, key, change: put, returnPrevious: true, w: 3 };
  const swapped = await fixture.world.settle(fixture.node('n2').write(request), 5_000);
  ok(swapped.kind === 'ok');
  equal(String(swapped.previous?.value), '["eggs","milk"]');
  deepEqual(summarize(await fixture.get('n1')), ['["tea"]', 'one']);
  await fixture.put('tea');
  const refused = fixture.world.settle(fixture.node('n2').write(request), 5_000);
  await rejects(refused, (error) => hasCode(error, 'MERGE_FAILED'));
  const outcome = await fixture.get('n1');
  equal(outcome.kind === 'found' && outcome.values.length, 2);
});

test('unmergeable siblings are returned, and setting an expiry is rejected', async () => {
  const fixture = await new MergeFixture().open();
  await fixture.put('["milk"]');
  await fixture.put('milk');
  const outcome = await fixture.get('n2');
  ok(outcome.kind === 'found' && outcome.merge?.kind === 'unmerged', JSON.stringify(outcome));
  equal(outcome.values.length, 2);
  equal(fixture.node('n2').metrics().merges.failed, 1);
  await fixture.get('n2');
  const logLines = fixture.world.logLines().filter(({ event }) => event === 'siblings not merged');
  deepEqual(
    logLines.map(({ node, fields }) => [node, fields.key, fields.merge, fields.siblings]),
    [['n2', 'k', 'set-union', 2]],
  );
  const refused = fixture.change({ kind: 'expire', expiresAt: 0 }, SETS, 'n3');
  await rejects(refused, (error) => hasCode(error, 'MERGE_FAILED'));
  deepEqual((await fixture.get('n1')).kind, 'found');
});

test('large siblings are merged the same way on another thread', async () => {
  const fixture = await new MergeFixture().open();
  const items = Array.from({ length: 3_000 }, (_, n) => `"item ${10_000 + n}"`);
  await fixture.put(`[${items.slice(0, 2_000)}]`);
  await fixture.put(`[${items.slice(1_000)}]`);
  const merged = [`[${items}]`, { kind: 'merged', siblingsCount: 2 }];
  for (const name of fixture.cluster.names) deepEqual(summarize(await fixture.get(name)), merged);
});

test('setting an expiry keeps the contents of all siblings', async () => {
  const fixture = await new MergeFixture().open();
  await fixture.put('["milk"]');
  await fixture.put('["eggs"]');
  const expiresAt = fixture.node('n1').wallMs() + 60_000;
  equal(await fixture.change({ kind: 'expire', expiresAt }, SETS, 'n2'), 'ok');
  const outcome = await fixture.get('n3', SETS, 3);
  deepEqual(summarize(outcome), ['["eggs","milk"]', 'one']);
  equal(outcome.kind === 'found' && outcome.values[0]?.expiresAt, expiresAt);
});

test('setting an expiry does not replace a sibling written after its read', async () => {
  const fixture = await new MergeFixture().open();
  const { world } = fixture;
  const lost: string[] = [];
  for (let round = 0; round < 30; round++) {
    const at = { keyspace: SETS, key: Buffer.from(`k${round}`), w: 2 };
    const put = (item: string) => {
      const change = { kind: 'put', value: Buffer.from(`["${item}"]`), expiresAt: 0 } as const;
      return fixture.node('n1').write({ ...at, change, context: [] });
    };
    await world.settle(Promise.all([put('milk')]), 5_000);
    const expire = { kind: 'expire', expiresAt: 0 } as const;
    const expiring = fixture.node('n2').write({ ...at, change: expire });
    const outcomes = await world.settle(Promise.all([put('eggs'), expiring]), 5_000);
    deepEqual(
      outcomes.map(({ kind }) => kind),
      ['ok', 'ok'],
    );
    const found = await world.settle(
      Promise.resolve(fixture.node('n3').get({ ...at, r: 3 })),
      5_000,
    );
    const value = found.kind === 'found' ? String(found.values[0]?.value) : found.kind;
    if (!value.includes('eggs')) lost.push(`${at.key}: ${value}`);
  }
  deepEqual(lost, []);
});

test('a merged value expires with its last sibling and omits expired siblings', async () => {
  const fixture = await new MergeFixture().open();
  const nowMs = fixture.node('n1').wallMs();
  await fixture.put('["soon"]', SETS, nowMs + 1_000);
  await fixture.put('["later"]', SETS, nowMs + 60_000);
  const both = await fixture.get('n1');
  deepEqual(summarize(both), ['["later","soon"]', { kind: 'merged', siblingsCount: 2 }]);
  equal(both.kind === 'found' && both.values[0]?.expiresAt, nowMs + 60_000);
  await fixture.world.runFor(2_000);
  deepEqual(summarize(await fixture.get('n1')), ['["later"]', 'one']);
});
