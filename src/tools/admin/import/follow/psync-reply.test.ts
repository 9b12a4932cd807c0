import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../../test/support/inputs/test-repeats.ts';
import { piecesOf } from '../../../../../test/support/transfer/test-found.ts';
import { encodeCommand } from '../../../client/resp-connection.ts';
import { CommandStream } from './command-stream.ts';
import { ExpirySchedule } from './expiry-schedule.ts';
import { PsyncReplyParser } from './psync-reply.ts';
import { Spool } from './spool.ts';
import { translateCommand } from './translate-command.ts';

const MARK = '0123456789'.repeat(4);
const SNAPSHOT = `REDIS\r\n${MARK.slice(0, -1)}!`;
const LINES = [
  ...['SELECT 3', 'SET a 1 PXAT 5', 'PING', 'MULTI', 'HPEXPIREAT h 5 GT FIELDS 1 f', 'SELECT 4'],
  ...['XADD s MAXLEN = 1 LIMIT 5 1-1 a b', 'EXEC', 'MULTI', 'INCR unfinished'],
];
const STREAM = LINES.map((line) => encodeCommand(line.split(' '))).join('');
const FULL_SYNCS = [
  `\n+FULLRESYNC abc 17\r\n\n\n$${SNAPSHOT.length}\r\n${SNAPSHOT}${STREAM}`,
  `+FULLRESYNC abc 17\r\n\n$EOF:${MARK}\r\n${SNAPSHOT}${MARK}${STREAM}`,
].map((text) => Buffer.from(text));

function receive(pieces: Iterable<Buffer>) {
  const received = { events: [] as string[], snapshot: '', stream: '' };
  const parser = new PsyncReplyParser({
    onRefusal: ({ word }) => received.events.push(word),
    onContinue: (id) => received.events.push(`continue ${id}`),
    onFullSync: (id, offset) => received.events.push(`full ${id} ${offset}`),
    onSnapshotEnd: () => received.events.push('end'),
    onSnapshot(bytes) {
      received.snapshot += bytes;
    },
    onStream(bytes) {
      received.stream += bytes;
    },
  });
  for (const piece of pieces) parser.push(piece);
  return received;
}

test('the replies to PSYNC are read in pieces of any size', () => {
  const full = { events: ['full abc 17', 'end'], snapshot: SNAPSHOT, stream: STREAM };
  const partial = { events: ['continue def'], snapshot: '', stream: STREAM };
  for (let size = 1; size < 200; size++) {
    for (const bytes of FULL_SYNCS) deepEqual(receive(piecesOf(bytes, size)), full);
    deepEqual(receive(piecesOf(Buffer.from(`+CONTINUE def\r\n${STREAM}`), size)), partial);
  }
});

test('a spooled stream yields only whole transactions', () => {
  const spool = new Spool(50);
  const stream = new CommandStream();
  const found: string[][] = [];
  for (const piece of piecesOf(Buffer.from(STREAM), 7)) spool.append(piece);
  for (let bytes = spool.take(); bytes !== undefined; bytes = spool.take()) {
    for (const { commands } of stream.push(bytes)) {
      found.push(commands.map(({ database, command }) => `${database} ${command.name}`));
    }
  }
  spool.close();
  deepEqual(found, [['3 set'], ['3 hpexpireat', '4 xadd']]);
  equal(stream.completeBytes, STREAM.indexOf('EXEC') + 6);
});

test('corrupt bytes from a primary are either read or rejected', async () => {
  const context = { keyspace: '0', schedule: new ExpirySchedule(1_000, () => 0) };
  const translate = (bytes: Buffer) => {
    const transactions = new CommandStream().push(Buffer.from(receive([bytes]).stream));
    for (const { command } of transactions.flatMap(({ commands }) => commands)) {
      translateCommand(command, context);
    }
  };
  const property = fc.property(mutants(FULL_SYNCS), (bytes) => {
    readOrExpectedError(() => translate(bytes), ['BAD_BYTES', 'BAD_OPTION']);
  });
  await fc.assert(property, casesOf(500));
  context.schedule.close();
});
