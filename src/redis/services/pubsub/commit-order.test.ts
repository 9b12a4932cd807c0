import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { CommitOrder } from './commit-order.ts';
import { PUBLICATION } from './publication.ts';

/** Returns a publication that has written each of its keys at this time. */
function write(connection: number, time: number, ...keyIds: readonly number[]) {
  const rank = { originTime: 0, originNode: 0, time, isRead: false };
  return { connection, time, ranks: keyIds.map((keyId) => ({ keyId, rank })) };
}

type Write = ReturnType<typeof write>;

function release(order: CommitOrder<Write>, number = order.takeUnconfirmed().number): Write[] {
  const delivered: Write[] = [];
  order.release(number, (item) => delivered.push(item));
  return delivered;
}

function deliverAll(writes: readonly Write[]): Write[] {
  const order = new CommitOrder<Write>();
  for (const each of writes) order.add(each);
  const delivered = release(order);
  ok(order.isEmpty);
  return delivered;
}

function timesOf(writes: readonly Write[]): number[] {
  return writes.map(({ time }) => time);
}

test('a predecessor goes first, after the earlier publications of its connection', () => {
  const writes = [write(1, 30, 7), write(3, 40), write(2, 10), write(2, 20, 7)];
  deepEqual(timesOf(deliverAll(writes)), [10, 20, 30, 40]);
});

test('a predecessor that has arrived during a round waits for the next round', () => {
  const order = new CommitOrder<Write>();
  order.add(write(1, 30, 7));
  const { number } = order.takeUnconfirmed();
  order.add(write(2, 20, 7, 8));
  deepEqual(release(order, number), []);
  order.add(write(3, 10, 8));
  deepEqual(timesOf(release(order)), [10, 20, 30]);
});

test('each key keeps its order, whatever the connections require', async () => {
  const keyIds = fc.uniqueArray(fc.nat(3), { maxLength: 2 });
  const writes = fc.array(fc.tuple(fc.nat(3), fc.nat(20), keyIds), { maxLength: 30 });
  const property = fc.property(writes, (tuples) => {
    const delivered = deliverAll(tuples.map(([from, time, keys]) => write(from, time, ...keys)));
    equal(new Set(delivered).size, tuples.length);
    for (let key = 0; key <= 3; key++) {
      const times = timesOf(delivered.filter(({ ranks }) => ranks.some((r) => r.keyId === key)));
      deepEqual(
        times,
        times.toSorted((a, b) => a - b),
      );
    }
  });
  await fc.assert(property, casesOf(500));
});

test('keys whose ranks contradict each other hold up nothing', () => {
  const crossing = (first: number, second: number): Write => {
    return {
      ...write(0, first),
      ranks: [...write(0, first, 1).ranks, ...write(0, second, 2).ranks],
    };
  };
  equal(deliverAll([crossing(1, 2), crossing(2, 1)]).length, 2);
});

test('a publication keeps its bytes on the wire, and a malformed one is rejected', async () => {
  const message = { scope: 'channels', channel: Buffer.from('a'), text: Buffer.from('b') } as const;
  const publication = { connection: 5, ranks: write(5, 6, 7).ranks, message, isCounted: true };
  const w = new ByteWriter();
  PUBLICATION.write(w, publication);
  equal(w.view().toString('hex'), '050501070000060001610162');
  deepEqual(PUBLICATION.read(new ByteReader(w.view())), publication);
  const property = fc.property(mutants([w.view()]), (bytes) => {
    readOrExpectedError(() => PUBLICATION.read(new ByteReader(bytes)), ['BAD_BYTES']);
  });
  await fc.assert(property, casesOf(500));
});
