import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import { mutants } from '../../test/support/inputs/test-fuzz.ts';
import { ServerLink } from '../node/server-link.ts';
import { PeerCalls } from './peer-calls.ts';

const KIND = 70;
const servers = new ServerLink();
new PeerCalls(servers, KIND, { join: (words: readonly string[]) => words.join('+') });

function respond(json: Buffer | string): string {
  return String(servers.respond(Buffer.concat([Buffer.of(KIND), Buffer.from(json)])));
}

test('an unknown topic or argument gets an empty response', () => {
  equal(respond('["join",["a","b"]]'), '"a+b"');
  for (const json of ['["later"]', '["toString"]', '["join",7]', 'null', '']) {
    equal(respond(json), '', json);
  }
});

test('a damaged request gets a result or an empty response', () => {
  fc.assert(
    fc.property(mutants([Buffer.from('["join",["a","b"]]')]), (bytes) => {
      const response = respond(bytes);
      ok(response === '' || typeof JSON.parse(response) === 'string');
    }),
  );
});
