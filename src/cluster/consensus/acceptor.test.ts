// Tests the persisted vote record. The consensus protocol itself is tested in
// sim/models/consensus.long.test.ts.

import { deepEqual, equal, notDeepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../test/support/inputs/test-repeats.ts';
import { TestServer } from '../../../test/support/storage/test-engine.ts';
import { nodeRandom } from '../../base/host/node-random.ts';
import { corruption } from '../../parts/storage/storage-errors.ts';
import { Acceptor, type KnownDecisions, readVote, type Vote, votePut } from './acceptor.ts';

const VOTE: Vote = {
  birth: 4_660,
  epoch: 4,
  promised: { counter: 2, node: 7 },
  accepted: { ballot: { counter: 1, node: 5 }, value: Buffer.from('any') },
};
const NOTHING_DECIDED: KnownDecisions = {
  decision: { epoch: 1, value: Buffer.alloc(0) },
  hasStored: async (epoch) => epoch <= 1,
};

test('a vote is stored in its documented format', () => {
  const { key, value } = votePut(VOTE, true);
  equal(key.toString('hex'), '05');
  equal(value.toString('hex'), 'b424 04 02 07 01 01 05 03 616e79'.replaceAll(' ', ''));
  deepEqual(readVote(value), VOTE);
});

test('a mutated record decodes to a vote or fails with BAD_BYTES', async () => {
  const samples = [VOTE, { ...VOTE, accepted: undefined }].map((vote) => votePut(vote, true).value);
  const property = fc.property(mutants(samples), (bytes) => {
    readOrExpectedError(() => readVote(bytes), ['BAD_BYTES']);
  });
  await fc.assert(property, casesOf(2_000));
});

test('a vote survives a power cut; a corrupt vote gives a new acceptor disk id', async () => {
  const server = new TestServer();
  const random = nodeRandom();
  const engine = await server.restart();
  const before = new Acceptor(engine, random, NOTHING_DECIDED);
  const response = await server.settle(before.handleRequest({ kind: 'read-birth' }));
  const again = new Acceptor(await server.restart(), random, NOTHING_DECIDED);
  deepEqual(await server.settle(again.handleRequest({ kind: 'read-birth' })), response);
  const restarted = await server.restart();
  const corrupt = {
    get: () => Promise.reject(corruption('table', 'its checksum is wrong')),
    write: restarted.write.bind(restarted),
  };
  const other = new Acceptor(corrupt, random, NOTHING_DECIDED);
  notDeepEqual(await server.settle(other.handleRequest({ kind: 'read-birth' })), response);
  await server.settle(restarted.close());
});
