import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import {
  mutants,
  readOrExpectedError,
  refuseLargeAllocations,
} from '../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../test/support/inputs/test-repeats.ts';
import { messageBytes } from '../../../test/support/replication/test-gossip-net.ts';
import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import {
  BROKEN_LINKS_MAX,
  type GossipMessage,
  type Heartbeat,
  IDLE,
  readGossip,
  writeGossip,
} from './gossip-message.ts';

refuseLargeAllocations(1024 * 1024);

const N7: Heartbeat = {
  member: 7,
  generation: 1_000_000,
  version: 300,
  hasLeft: false,
  epoch: 3,
  load: { ...IDLE, rejectsWrites: true, freePercent: 4, lateMs: 2, requestsPerSecond: 200 },
};
const LOAD_EXTENSION = {
  busyPercent: 83,
  dataPercent: 40,
  refusedPerSecond: 150,
  isRebuilding: true,
  hints: 0,
  stalledGroups: 0,
  roundTripMs: 0,
};

const plain = { noNullPrototype: true };

const stamp = fc.record(
  {
    member: fc.nat(2 ** 21 - 1),
    generation: fc.nat({ max: 2 ** 40 }),
    version: fc.nat({ max: 2 ** 50 }),
    hasLeft: fc.boolean(),
  },
  plain,
);
const load = fc.record(
  {
    rejectsWrites: fc.boolean(),
    freePercent: fc.nat(255),
    lateMs: fc.nat(),
    requestsPerSecond: fc.nat(),
  },
  plain,
);
const loadExtension = fc.record(
  {
    busyPercent: fc.nat(100),
    dataPercent: fc.nat(100),
    refusedPerSecond: fc.nat(),
    isRebuilding: fc.boolean(),
    hints: fc.nat(),
    stalledGroups: fc.nat(),
    roundTripMs: fc.nat(),
  },
  plain,
);
const lag = fc.record({ node: fc.nat(2 ** 21 - 1), seconds: fc.nat() }, plain);
const report = fc.record(
  {
    conditions: fc.nat(),
    brokenLinks: fc.array(fc.nat(2 ** 21 - 1), { maxLength: BROKEN_LINKS_MAX }),
    indexChecksum: fc.integer({ min: 1, max: 2 ** 32 - 1 }),
    lags: fc.array(lag, { minLength: 1, maxLength: 3 }),
  },
  { ...plain, requiredKeys: ['conditions', 'brokenLinks'] },
);
const reportingExtension = fc.tuple(loadExtension, report).map(([extension, reported]) => {
  return { ...extension, report: reported };
});
const extension = fc.oneof(loadExtension, reportingExtension);
const heartbeat = fc
  .tuple(stamp, fc.nat(), load, fc.option(extension, { nil: undefined }))
  .map(([stamped, epoch, carried, extended]): Heartbeat => {
    return { ...stamped, epoch, load: { ...IDLE, ...carried, ...extended } };
  });
const message: fc.Arbitrary<GossipMessage> = fc.oneof(
  fc.record(
    {
      kind: fc.constant('digest' as const),
      sentMs: fc.nat({ max: 2 ** 45 }),
      stamps: fc.array(stamp),
    },
    plain,
  ),
  fc.record(
    {
      kind: fc.constant('answer' as const),
      heartbeats: fc.array(heartbeat),
      wanted: fc.array(stamp),
    },
    plain,
  ),
  fc.record(
    {
      kind: fc.constant('answer' as const),
      sentMs: fc.nat({ max: 2 ** 45 }),
      heartbeats: fc.array(heartbeat),
      wanted: fc.array(stamp),
    },
    plain,
  ),
  fc.record({ kind: fc.constant('closing' as const), heartbeats: fc.array(heartbeat) }, plain),
);

function encode(each: GossipMessage): Buffer {
  const w = new ByteWriter();
  writeGossip(w, each);
  return w.copy();
}

function read(bytes: Buffer): GossipMessage {
  const r = new ByteReader(bytes);
  const each = readGossip(r);
  r.end();
  return each;
}

test('messages are equal after decoding, and no longer than computed', async () => {
  const property = fc.property(message, (each) => {
    const bytes = encode(each);
    deepEqual(read(bytes), each);
    ok(bytes.length <= messageBytes(each), `${bytes.length} of ${messageBytes(each)}`);
  });
  await fc.assert(property, casesOf(300));
});

test('gossip has the bytes of its examples', () => {
  const { member, generation, version, hasLeft } = N7;
  const stamps = [{ member, generation, version, hasLeft }];
  const hex = (each: GossipMessage) => encode(each).toString('hex');
  equal(hex({ kind: 'digest', sentMs: 5, stamps }), '010501' + '07c0843dd804');
  equal(hex({ kind: 'answer', heartbeats: [], wanted: stamps }), '020001' + '07c0843dd804');
  equal(hex({ kind: 'answer', sentMs: 5, heartbeats: [], wanted: [] }), '04050000');
  equal(hex({ kind: 'closing', heartbeats: [N7] }), '0301' + '07c0843dd804' + '03010402c801');
  const extended = { ...N7, load: { ...N7.load, ...LOAD_EXTENSION } };
  equal(
    hex({ kind: 'closing', heartbeats: [extended] }),
    '0302' + '07c0843dd804' + '03010402c801' + '878080010000' + '000153289601',
  );
});

test("the first release reads a load extension as an unknown member's heartbeat", () => {
  const bytes = encode({ kind: 'closing', heartbeats: [N7, { ...N7, member: 9 }] });
  const extended = { ...N7, load: { ...N7.load, ...LOAD_EXTENSION } };
  const longer = encode({ kind: 'closing', heartbeats: [extended, { ...N7, member: 9 }] });
  deepEqual(firstReleaseMembers(bytes), [7, 9]);
  deepEqual(firstReleaseMembers(longer), [7, 2 ** 21 + 7, 9]);
});

test('a report costs bytes only if it is not empty, and earlier releases skip it', () => {
  const encodeWith = (added: object) => {
    const heartbeats = [{ ...N7, load: { ...N7.load, ...LOAD_EXTENSION, ...added } }];
    return encode({ kind: 'closing', heartbeats });
  };
  equal(encodeWith({ report: { conditions: 0, brokenLinks: [] } }).length, encodeWith({}).length);
  const bytes = encodeWith({ report: { conditions: 5, brokenLinks: [0, 9] } });
  deepEqual(firstReleaseMembers(bytes), [7, 2 ** 21 + 7, 2 ** 22 + 7]);
  ok(bytes.toString('hex').endsWith('878080020500' + '0100000a00'));
  const lags = [{ node: 9, seconds: 20 }];
  const lagging = encodeWith({ report: { conditions: 0, brokenLinks: [], lags } });
  deepEqual(firstReleaseMembers(lagging), [7, 2 ** 21 + 7, 3 * 2 ** 21 + 7]);
  ok(lagging.toString('hex').endsWith('878080031400' + '0900000000'));
});

/**
 * Decodes the members of a closing message as commit 6e9e787 does, with the same fields for every
 * entry.
 */
function firstReleaseMembers(bytes: Buffer): number[] {
  const r = new ByteReader(bytes);
  r.u8();
  const members = Array.from({ length: r.varint() }, () => {
    const [member] = [r.varint(), r.varint(), r.varint(), r.varint()];
    ok(r.u8() <= 1, 'a heartbeat with other flags is refused');
    r.u8();
    r.varint();
    r.varint();
    return member as number;
  });
  r.end();
  return members;
}

test('mutated gossip is decoded or refused with BAD_BYTES', async () => {
  const samples = (await fc.sample(message, { numRuns: 20, seed: 1 })).map(encode);
  const property = fc.property(mutants(samples), (bytes) => {
    readOrExpectedError(() => read(bytes), ['BAD_BYTES']);
  });
  await fc.assert(property, casesOf(5_000));
});
