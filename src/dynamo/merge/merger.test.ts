// Tests, on virtual time, how often many reads of few keys use the user-module thread.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { SimWorld } from '../../../sim/world/sim-host.ts';
import type { Dot } from '../causality/dot.ts';
import type { MergeJobRequest } from './merge-messages.ts';
import { MergeCache, Merger, type Merging } from './merger.ts';
import type { MergeOutcome } from './user-module-runner.ts';

const LIMIT_MS = 100;

/** A test harness in which a merge of siblings that contain the word `loop` never ends. */
class Bench {
  readonly world = new SimWorld(1);
  readonly merger: Merger;
  begun = 0;

  constructor() {
    const body = async (_: unknown, request: unknown) => {
      const { kind, ...rest } = request as MergeJobRequest;
      if (kind === 'load') return { kind: 'loaded' };
      this.begun += 1;
      const [first] = 'inputs' in rest ? rest.inputs : [];
      const word = Buffer.from(first?.value ?? []).toString();
      if (word === 'loop') await new Promise(() => undefined);
      return { kind: 'merged', value: Buffer.from('one') };
    };
    const { jobs, clock, log } = this.world.node('n1').boot({ merge: body });
    this.merger = new Merger({ guests: jobs, clock, log });
  }

  async merge(word: string, counter: number): Promise<Merging> {
    const key = Buffer.from(word);
    const inputs = [1, 2].map((time) => ({ value: key, time }));
    const dots = [1, 2].map((actor) => ({ actor, counter }) as Dot);
    const rule = { name: './m.js', module: 'file:///m.js', limitMs: LIMIT_MS };
    return this.merger.merge({ rule, inputs, dots, bytesMax: 100, keyspace: 'k', key });
  }
}

test('siblings are merged once, for any number of concurrent and later reads', async () => {
  const bench = new Bench();
  const all = Array.from({ length: 50 }, () => bench.merge('cart', 7));
  for (const each of await bench.world.settle(Promise.all(all))) equal(each.kind, 'merged');
  equal((await bench.world.settle(bench.merge('cart', 7))).kind, 'merged');
  equal(bench.begun, 1);
  await bench.world.settle(bench.merge('cart', 8));
  equal(bench.begun, 2);
  deepEqual(bench.merger.counters, { merged: 52, failed: 0, late: 0 });
});

test('a key whose merge loops does not block the thread for other keys', async () => {
  const bench = new Bench();
  const read = () => bench.world.settle(bench.merge('loop', 1));
  const late = await bench.world.settle(
    Promise.all(Array.from({ length: 50 }, () => bench.merge('loop', 1))),
  );
  for (const each of late) equal(each.kind, 'unmerged');
  ok(bench.world.nowMs <= LIMIT_MS + 10, `${bench.world.nowMs} ms`);
  equal((await read()).kind, 'unmerged');
  equal(bench.begun, 1);
  equal((await bench.world.settle(bench.merge('cart', 2))).kind, 'merged');
  await bench.world.runFor(10_000);
  equal((await read()).kind, 'unmerged');
  equal(bench.begun, 3, 'it is tried again');
});

const MERGED: MergeOutcome = { kind: 'merged', value: Buffer.from('ab') };
const FAILED: MergeOutcome = { kind: 'failed', why: 'no milk' };
const UNBEGUN: MergeOutcome = { kind: 'unbegun', why: 'others' };

test('a pending merge is shared, and its result is cached without expiry', async () => {
  const cache = new MergeCache();
  const making = cache.keep('1:1 2:1', Promise.resolve(MERGED), () => 0);
  deepEqual(await cache.get('1:1 2:1', 0), MERGED);
  await making;
  equal(cache.get('1:1 2:1', 1e12), MERGED);
  equal(cache.get('1:1', 0), undefined);
});

test('a failure is cached for seconds, and an unstarted merge not at all', async () => {
  const cache = new MergeCache();
  await cache.keep('a', Promise.resolve(FAILED), () => 1_000);
  equal(cache.get('a', 5_999), FAILED);
  equal(cache.get('a', 6_000), undefined);
  await cache.keep('b', Promise.resolve(UNBEGUN), () => 0);
  equal(cache.get('b', 0), undefined);
});

test('the cache holds a few megabytes and evicts the oldest result first', async () => {
  const cache = new MergeCache();
  const large: MergeOutcome = { kind: 'merged', value: Buffer.alloc(3 * 1024 * 1024) };
  for (const name of ['a', 'b', 'c']) await cache.keep(name, Promise.resolve(large), () => 0);
  equal(cache.get('a', 0), undefined);
  ok(cache.get('b', 0) === large && cache.get('c', 0) === large);
  for (let n = 0; n < 5_000; n++) await cache.keep(`${n}`, Promise.resolve(FAILED), () => 0);
  equal(cache.get('c', 0), undefined);
  equal(cache.get('4999', 0), FAILED);
});
