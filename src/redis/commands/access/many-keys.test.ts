import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { shown, TestConnection } from '../../../../test/support/server/test-connection.ts';
import {
  TestPlainRequests,
  TestStore,
  withKeyOrder,
} from '../../../../test/support/server/test-store.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { WriteOutcome, WriteRequest } from '../../../dynamo/protocol/request.ts';

/** A store that throws `refusal` for every write for which `isRefused` returns true. */
class RefusingStore extends TestStore {
  tried = 0;
  readonly #refusal: KvorumError;
  readonly #isRefused: (tried: number) => boolean;

  constructor(refusal: KvorumError, isRefused: (tried: number) => boolean) {
    super();
    this.#refusal = refusal;
    this.#isRefused = isRefused;
  }

  override async write(request: WriteRequest): Promise<WriteOutcome> {
    if (this.#isRefused(++this.tried)) throw this.#refusal;
    return super.write(request);
  }
}

const words = (...texts: string[]) => texts.map((text) => Buffer.from(text));
const pairs = Array.from({ length: 1_000 }, (_, i) => [`k${i}`, `${i}`]).flat();
const keys = pairs.filter((_, index) => index % 2 === 0);

describe('a command that runs key by key', () => {
  it('retries the keys that were rejected because of overload', async () => {
    const overloaded = new KvorumError('OVERLOADED', 'no place', 'Later.');
    const store = new RefusingStore(overloaded, (tried) => tried % 3 === 0);
    const client = new TestConnection(withKeyOrder(store));
    assert.equal(shown(await client.runWords(words('MSET', ...pairs))), '+OK');
    assert.equal(await client.runWords(words('EXISTS', ...keys)), 1_000);
    assert.equal(await client.runWords(words('DEL', ...keys, ...keys)), 1_000);
  });

  it('reports how many keys were written if the disk fills up midway', async () => {
    const full = new KvorumError('DISK_FULL', 'no space', 'Free some.');
    const store = new RefusingStore(full, (tried) => tried > 300);
    const client = new TestConnection(withKeyOrder(store));
    const reply = String(shown(await client.runWords(words('MSET', ...pairs))));
    assert.match(
      reply,
      /^-ERR indeterminate: some keys .*\(700 of 1000 keys, no space\); the others/,
    );
    assert.equal(await client.runWords(words('EXISTS', ...keys)), 300);
    assert.ok(store.tried < 500, 'most of the remaining keys were not tried');
    const none = String(shown(await client.runWords(words('MSET', ...pairs))));
    assert.match(none, /^-MISCONF .*no space \(Free some\.\) \[DISK_FULL\]$/);
  });

  it('batches its keys with those of other clients where possible', async () => {
    const store = new TestStore();
    const plain = new TestPlainRequests(store);
    store.plain = plain;
    let offered = 0;
    plain.takes = () => ++offered % 3 > 0;
    plain.isWrong = () => offered % 5 === 0;
    const client = new TestConnection(withKeyOrder(store));
    let isDone = false;
    const confirmAll = async () => {
      for (const answer of plain.unanswered.splice(0)) await answer();
      if (!isDone) setImmediate(confirmAll);
    };
    setImmediate(confirmAll);
    assert.equal(shown(await client.runWords(words('MSET', ...pairs))), '+OK');
    assert.ok(offered > 500, `${offered} writes were offered`);
    const reply = (await client.runWords(words('MGET', ...keys, 'none'))) as (Buffer | null)[];
    isDone = true;
    assert.deepEqual(reply.map(String), [...keys.map((_, i) => `${i}`), 'null']);
  });

  it('replies in key order, however large the values are', async () => {
    const client = new TestConnection(withKeyOrder(new TestStore()));
    const values = keys.map((key, i) => Buffer.alloc(i % 100 < 3 ? 1024 * 1024 : 8, key));
    for (const [i, key] of keys.entries()) {
      await client.runWords([...words('SET', key), values[i] as Buffer]);
    }
    const reply = (await client.runWords(words('MGET', ...keys, 'none'))) as (Buffer | null)[];
    assert.equal(reply.length, keys.length + 1);
    assert.equal(reply.pop(), null);
    assert.ok(reply.every((value, i) => value?.equals(values[i] as Buffer)));
  });

  it('yields to other clients', async () => {
    const client = new TestConnection(withKeyOrder(new TestStore()));
    const many = Array.from({ length: 50_000 }, (_, i) => Buffer.from(`k${i}`));
    let ticks = 0;
    let isDone = false;
    const count = () => {
      ticks += 1;
      if (!isDone) setImmediate(count);
    };
    setImmediate(count);
    const reply = await client.runWords([Buffer.from('DEL'), ...many]);
    isDone = true;
    assert.equal(reply, 0);
    assert.ok(ticks > 5, `${ticks} event-loop ticks`);
  });
});
