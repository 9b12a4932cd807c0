import { deepEqual, equal, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import {
  mutants,
  readOrExpectedError,
  refuseLargeAllocations,
} from '../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { hasCode } from '../../../base/errors.ts';
import { FRAME_BYTES_MAX } from '../../../base/host/host.ts';
import type { Address, KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { OWN_RELEASE, UNNUMBERED_RELEASE } from '../../../base/release.ts';
import { MESSAGE_BYTES_MAX, Outbox } from '../../../cluster/node/transport/outbox.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import { type DiskStates, reserveDiskStates, setDiskStates } from '../disk-state.ts';
import { decodeIntroduction, encodeIntroduction, type Introduction } from './introduction.ts';
import {
  FRAME_HEADER_BYTES_MAX,
  type FrameHeader,
  type Message,
  readHeader,
  readMessage,
  reserveClusterTime,
  setClusterTime,
  setTime,
  writeHeader,
  writeMessage,
} from './wire.ts';

refuseLargeAllocations(1024 * 1024);

const HEADER: FrameHeader = {
  ...{ clusterTag: 0xfedcba98, sender: 7, epoch: 3 },
  time: (1_800_000_000_000 * 2048 + 5) as HybridTime,
  release: OWN_RELEASE,
  holdsUpgrade: false,
  clusterUuid: Buffer.alloc(16, 0xa7),
};
const AT = { keyspace: 0 as KeyspaceNumber, slot: 12_182 as Slot, key: Buffer.from('foo') };
const COPY = { kind: 'store-copy', ...AT, object: Buffer.from('any bytes') } as const;
const CALL = { kind: 'ask-server', call: Buffer.of(100, 1, 2) } as const;
const MESSAGES: readonly Message[] = [
  {
    kind: 'request',
    requestId: 0xffffffff,
    request: { kind: 'store-copy', ...AT, object: Buffer.from('any bytes') },
  },
  {
    kind: 'reply',
    requestId: 9,
    reply: { kind: 'refused', code: 'DISK_FULL', why: 'full', fix: 'Free it.' },
  },
  { kind: 'gossip', requestId: 4, gossip: { kind: 'closing', heartbeats: [] } },
  { kind: 'request', requestId: 0, request: { kind: 'read-version', ...AT } },
  { kind: 'relay', requestId: 5, targets: [1, 2 ** 21 - 1], request: COPY },
  { kind: 'relay', requestId: 6, targets: [], request: COPY },
  { kind: 'relayed', requestId: 7, requester: 2 ** 21 - 1, request: COPY },
  { kind: 'relay', requestId: 8, targets: [2], request: CALL },
  { kind: 'relayed', requestId: 9, requester: 1, request: CALL },
];

const DISK_STATES: DiskStates = {
  sender: { run: 2 ** 48 - 1, sequence: 2 ** 40 + 3 },
  receiver: { run: 32_774_400_123, sequence: 258 },
};

function written(messages: readonly Message[], hasDiskStates = true, clusterMs = 0): Buffer {
  const w = new ByteWriter();
  writeHeader(w, HEADER);
  const at = hasDiskStates ? reserveDiskStates(w) : undefined;
  const timeAt = clusterMs > 0 ? reserveClusterTime(w) : undefined;
  for (const message of messages) writeMessage(w, message);
  setTime(w, HEADER.time);
  if (at !== undefined) setDiskStates(w.view(), at, DISK_STATES);
  if (timeAt !== undefined) setClusterTime(w.view(), timeAt, clusterMs);
  return w.copy();
}

function read(frame: Buffer): { header: FrameHeader; messages: Message[] } {
  const r = new ByteReader(frame);
  const header = readHeader(r);
  const messages: Message[] = [];
  while (r.left > 0) messages.push(readMessage(r));
  return { header, messages };
}

function bytesOf(message: Message): string {
  const w = new ByteWriter();
  writeMessage(w, message);
  return w.copy().toString('hex');
}

/**
 * Returns an empty frame of this format, in which the bytes `hex` follow the sender's node number.
 */
function frameEndingIn(format: number, hex: string): Buffer {
  return Buffer.concat([Buffer.of(format), written([]).subarray(1, 17), Buffer.from(hex, 'hex')]);
}

test('any release survives a frame, in any epoch', async () => {
  const epochs = fc.oneof(fc.nat(2 ** 22), fc.constantFrom(127, 128, 16_384, 2 ** 21, 2 ** 40));
  const releases = fc.integer({ min: 3, max: 33 });
  const property = fc.property(releases, fc.boolean(), epochs, (release, holdsUpgrade, epoch) => {
    const w = new ByteWriter();
    writeHeader(w, { ...HEADER, epoch, release, holdsUpgrade });
    const { header, messages } = read(w.copy());
    deepEqual([header.epoch, header.release, messages], [epoch, release, []]);
    equal(header.holdsUpgrade, holdsUpgrade);
  });
  await fc.assert(property, casesOf(200));
});

test('the frames of earlier and later releases are recognized', () => {
  throws(() => read(frameEndingIn(13, '03')), { message: /older nodes to 0.7.0 first/ });
  const releaseOf = (hex: string) => read(frameEndingIn(14, hex)).header.release;
  const earlierFields = ['00', '04ffdf0057', '08ffdfa9d7ffefb71f', '0affdfa9d7ffefb717ffff'];
  for (const hex of earlierFields) equal(releaseOf(`03${hex}`), UNNUMBERED_RELEASE);
  equal(releaseOf('03080000000000000027'), 7);
});

test('the release and its suffix are read with and without the unused bytes', () => {
  const suffix = '0000000000000001';
  for (const field of [`100000000000000036${suffix}`, `0936${suffix}`]) {
    const { header } = read(frameEndingIn(14, `03${field}`));
    const found = [header.release, header.holdsUpgrade, header.suffix?.toString('hex')];
    deepEqual(found, [9, true, suffix]);
  }
  equal(read(frameEndingIn(14, '030137')).header.release, 9);
});

test('a frame contains its header and its messages in order', () => {
  const header = { ...HEADER, diskStates: DISK_STATES };
  deepEqual(read(written(MESSAGES)), { header, messages: MESSAGES });
});

test('the disk states of a frame are optional', () => {
  deepEqual(read(written(MESSAGES, false)), { header: HEADER, messages: MESSAGES });
});

test('a frame has the bytes of its example', () => {
  const counted: Message = { kind: 'reply', requestId: 258, reply: { kind: 'count', count: 5 } };
  const w = new ByteWriter();
  writeHeader(w, { ...HEADER, clusterUuid: undefined });
  setTime(w, HEADER.time);
  writeMessage(w, counted);
  const example = '0e 000d18c2e2800005 fedcba98 00000007 03 08 000000000000002f 02 00000102 06 05';
  deepEqual(read(Buffer.from(example.replaceAll(' ', ''), 'hex')), read(w.copy()));
});

const INTRODUCTION: Introduction = {
  isQuestion: true,
  standing: 'moving',
  process: 0xfffffffe,
  hasDiverged: false,
  expectsReceiver: true,
  parent: Buffer.alloc(16, 0x5c),
  members: [
    { number: 7, peerAddress: 'b:9001' as Address, isUp: true, seen: { run: 300, sequence: 9 } },
  ],
};

test('an introduction travels in the header, before the messages', () => {
  const w = new ByteWriter();
  writeHeader(w, { ...HEADER, suffix: encodeIntroduction(INTRODUCTION) });
  for (const message of MESSAGES) writeMessage(w, message);
  const { header, messages } = read(w.copy());
  deepEqual(header.suffix && decodeIntroduction(header.suffix), INTRODUCTION);
  deepEqual([header.clusterUuid, messages], [HEADER.clusterUuid, MESSAGES]);
});

test('the relay and the relayed request have the bytes of their examples', () => {
  const request = { ...COPY, object: Buffer.from('any') };
  const relay: Message = { kind: 'relay', requestId: 258, targets: [9], request };
  const relayed: Message = { kind: 'relayed', requestId: 258, requester: 7, request };
  const copy = '00 00 2f96 03 666f6f 03 616e79';
  const texts = [`04 00000102 01 00000009 ${copy}`, `05 00000102 00000007 ${copy}`];
  for (const [index, message] of [relay, relayed].entries()) {
    equal(bytesOf(message), texts[index]?.replaceAll(' ', ''));
  }
});

test('the digest comparison has the bytes of its example', () => {
  const nodes = (digest: string) => [{ node: 2_344, digests: Buffer.from(digest, 'hex') }];
  const compareRequest = { kind: 'compare-digests', keyspace: AT.keyspace, from: 7 } as const;
  const digestsReply = { kind: 'digests', nodes: nodes('00000102fffffffe') } as const;
  const request = { ...compareRequest, nodes: nodes('00000102ffffffff') };
  equal(
    bytesOf({ kind: 'request', requestId: 258, request }),
    '01 00000102 08 00 00000007 01 0928 00000102ffffffff'.replaceAll(' ', ''),
  );
  equal(
    bytesOf({ kind: 'reply', requestId: 258, reply: digestsReply }),
    '02 00000102 08 01 0928 00000102fffffffe'.replaceAll(' ', ''),
  );
});

test('the fingerprint request and reply have the bytes of their examples', () => {
  const fingerprints = Buffer.from('a1b2c3', 'hex');
  const requestPart = {
    slot: 7 as Slot,
    after: undefined,
    last: undefined,
    buckets: 2 ** 32 - 1,
    fingerprints,
  };
  const { keyspace } = AT;
  const request = { kind: 'compare-ranges', keyspace, salt: 3, ranges: [requestPart] } as const;
  const replyPart = { stoppedAt: undefined, digest: { high: 0, low: 0 }, unmatched: [0], keys: [] };
  equal(
    bytesOf({ kind: 'request', requestId: 258, request }),
    '01 00000102 5b 00 00000003 01 0007 00 00 ffffffff 01 a1b2c3'.replaceAll(' ', ''),
  );
  equal(
    bytesOf({
      kind: 'reply',
      requestId: 258,
      reply: { kind: 'ranges', ranges: [replyPart], isRebuilding: false },
    }),
    '02 00000102 5b 01 00 0000000000000000 01 00 00 00'.replaceAll(' ', ''),
  );
});

test('the vote has the bytes of its example', () => {
  const ballot = { counter: 1, node: 7 };
  const request = { kind: 'prepare', epoch: 4, ballot, birth: 4_660 } as const;
  const accepted = { ballot: { counter: 1, node: 5 }, value: Buffer.from('any') };
  equal(
    bytesOf({ kind: 'request', requestId: 258, request }),
    '01 00000102 11 04 01 07 b424'.replaceAll(' ', ''),
  );
  equal(
    bytesOf({ kind: 'reply', requestId: 258, reply: { kind: 'promised', accepted } }),
    '02 00000102 11 01 01 05 03 616e79'.replaceAll(' ', ''),
  );
});

test('a read cannot be relayed', () => {
  const call = { kind: 'relay', requestId: 1, targets: [3] } as const;
  const request = { kind: 'read-version', ...AT } as unknown as typeof COPY;
  throws(
    () => read(written([{ ...call, request }])),
    (error) => hasCode(error, 'BAD_BYTES'),
  );
});

test('a mutated frame is decoded or rejected with BAD_BYTES', async () => {
  const frames = MESSAGES.map((message) => written([message])).concat(written(MESSAGES));
  const property = fc.property(mutants(frames), (bytes) => {
    readOrExpectedError(() => read(bytes), ['BAD_BYTES']);
  });
  await fc.assert(property, casesOf(5_000));
});

test('a mutated introduction is decoded or rejected with BAD_BYTES', async () => {
  const property = fc.property(mutants([encodeIntroduction(INTRODUCTION)]), (bytes) => {
    readOrExpectedError(() => decodeIntroduction(bytes), ['BAD_BYTES']);
  });
  await fc.assert(property, casesOf(1_000));
});

test('an outbox puts all messages into one frame, then starts another', () => {
  const outbox = new Outbox(HEADER, { erasableMs: () => 1 });
  const frames = MESSAGES.map((_, count) => {
    for (const message of MESSAGES.slice(0, count + 1)) {
      const w = new ByteWriter();
      writeMessage(w, message);
      outbox.add(w);
    }
    return Buffer.from(outbox.take(HEADER.time, DISK_STATES));
  });
  deepEqual(
    frames.map((frame) => read(frame).messages.length),
    MESSAGES.map((_, before) => before + 1),
  );
  deepEqual(frames.at(-1), written(MESSAGES, true, 1));
});

test('a frame carries the cluster time at which it leaves', () => {
  let nowMs = 1_800_000_000_000;
  const outbox = new Outbox(HEADER, { erasableMs: () => nowMs });
  const w = new ByteWriter();
  for (const message of MESSAGES) writeMessage(w, message);
  outbox.add(w);
  nowMs += 7;
  const frame = outbox.take(HEADER.time, DISK_STATES);
  equal(readHeader(new ByteReader(frame)).clusterMs, nowMs);
  equal(read(frame).messages.length, MESSAGES.length);
});

test('no header and no frame exceeds its maximum size', () => {
  const w = new ByteWriter();
  writeHeader(w, { ...HEADER, epoch: Number.MAX_SAFE_INTEGER });
  reserveDiskStates(w);
  reserveClusterTime(w);
  equal(w.length, FRAME_HEADER_BYTES_MAX);
  equal(MESSAGE_BYTES_MAX + 64 * 1024 + FRAME_HEADER_BYTES_MAX, FRAME_BYTES_MAX);
});
