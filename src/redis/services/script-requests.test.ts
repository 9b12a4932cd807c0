import assert from 'node:assert/strict';
import { it } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../test/support/inputs/test-repeats.ts';
import { callLink } from '../../../test/support/server/test-peer-call.ts';
import { ByteWriter } from '../../base/bytes.ts';
import { nodeClock } from '../../base/host/node-clock.ts';
import { silentLog } from '../../base/host/node-log.ts';
import { ServerLink } from '../../cluster/node/server-link.ts';
import type { Store } from '../../cluster/node/store.ts';
import type { PeerRequest } from '../../dynamo/protocol/calls/peer-call.ts';
import { scriptOf } from '../commands/scripts/script-cache.ts';
import { Scripts } from '../commands/scripts/scripts.ts';
import { forgetEverywhere, handleScriptCalls, learnScripts } from './script-requests.ts';

const script = scriptOf(Buffer.from('return 1'), true);
assert.ok(typeof script !== 'string');
const { sha } = script;

function linkTo(scripts: Scripts): ServerLink {
  const link = new ServerLink();
  handleScriptCalls(link, scripts);
  return link;
}

/** A store whose only other server is `other`. */
function storeWithPeer(other: Scripts): Store {
  const sendRequest = async (request: PeerRequest<unknown>) => [callLink(linkTo(other), request)];
  return { servers: { broadcast: sendRequest } } as unknown as Store;
}

it('a node fetches a script from a peer, and a flush removes it on all nodes', async () => {
  const [here, there] = [new Scripts(nodeClock(), silentLog), new Scripts(nodeClock(), silentLog)];
  there.known.add(script);
  await learnScripts(here, storeWithPeer(there), ['f'.repeat(40), sha]);
  assert.deepEqual(here.known.find(sha)?.text, script.text);
  await forgetEverywhere(here, storeWithPeer(there));
  assert.deepEqual([here.known.find(sha), there.known.find(sha)], [undefined, undefined]);
});

it('a malformed request is rejected', async () => {
  const w = new ByteWriter();
  w.u8(16);
  w.bytes(Buffer.from(sha));
  const property = fc.property(mutants([Buffer.from(w.view()), Buffer.from([17])]), (request) => {
    readOrExpectedError(
      () => linkTo(new Scripts(nodeClock(), silentLog)).respond(request),
      ['BAD_BYTES'],
    );
  });
  await fc.assert(property, casesOf(500));
});

it('large scripts are fetched in several responses that each fit into a frame', async () => {
  const [here, there] = [new Scripts(nodeClock(), silentLog), new Scripts(nodeClock(), silentLog)];
  const shas = [...'abc'].map((letter) => {
    const large = scriptOf(Buffer.alloc(3_000_000, letter), true);
    assert.ok(typeof large !== 'string' && there.known.add(large));
    return large.sha;
  });
  const megabytes: number[] = [];
  const sendRequest = async (request: PeerRequest<readonly Buffer[]>) => {
    const response = callLink(linkTo(there), request);
    megabytes.push(Math.round(Buffer.concat(response).length / 1e6));
    return [response];
  };
  await learnScripts(here, { servers: { broadcast: sendRequest } } as unknown as Store, [
    ...shas,
    ...shas,
  ]);
  assert.deepEqual(megabytes, [3, 3, 3]);
  assert.ok(shas.every((each) => here.known.find(each) !== undefined));
});
