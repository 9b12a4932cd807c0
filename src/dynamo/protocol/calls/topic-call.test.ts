import { equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../../test/support/inputs/test-fuzz.ts';
import { ServerLink } from '../../../cluster/node/server-link.ts';
import { TopicCall } from './topic-call.ts';

const topics = {
  show: (value: unknown) => JSON.stringify(value ?? null),
  join: (words: readonly string[]) => words.join('+'),
};
const call = new TopicCall<typeof topics>('machine');
const servers = new ServerLink();
servers.handle(call, call.dispatchTo(topics));

function respond(json: Buffer | string): string {
  return String(servers.respond(Buffer.concat([Buffer.of(call.kind), Buffer.from(json)])));
}

test('an unknown topic gets an empty response', () => {
  equal(respond('["join",["a","b"]]'), '"a+b"');
  for (const json of ['["later"]', '["toString"]']) equal(respond(json), '', json);
});

test('a request without a topic is refused', () => {
  for (const json of ['null', '', '[]', '[{"toString":1}]']) {
    throws(() => respond(json), { code: 'BAD_BYTES' }, json);
  }
});

test('the TypeError of a function is passed on', () => {
  throws(() => respond('["join",7]'), TypeError);
});

test('a damaged request is refused, or gets a result or an empty response', async () => {
  await fc.assert(
    fc.property(mutants([Buffer.from('["show",["a","b"]]')]), (bytes) => {
      const response = readOrExpectedError(() => respond(bytes), ['BAD_BYTES']) ?? '';
      ok(response === '' || typeof JSON.parse(response) === 'string');
    }),
  );
});
