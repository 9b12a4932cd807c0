// A pod gets a new address together with the new release, while the other members cannot answer
// the questions of node/identity/address-guard.ts.

import { doesNotMatch, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { addressOf, RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { installRelease } from '../support/earlier-release.ts';
import { freePorts } from '../support/free-ports.ts';
import { requires } from '../support/tools.ts';

const RELEASE_WITHOUT_INTRODUCTIONS = 'ab6cbc09';

test('members of 0.4.0 admit a node at a new address', requires('the git history'), async (t) => {
  const program = await installRelease(RELEASE_WITHOUT_INTRODUCTIONS, t);
  const cluster = await startCluster({ nodes: 3, program, owner: t });
  const [first] = cluster.nodes as [RunningNode];
  const url = ({ httpUrl }: RunningNode) => `${httpUrl}/v1/keyspaces/default/keys/kept`;
  equal((await fetch(url(first), { method: 'PUT', body: 'yes' })).status, 204);
  await cluster.kill(2, 'SIGTERM');
  const port = await freePorts(1);
  const flags = ['--listen', addressOf(port), '--join', first.address];
  const moved = new RunningNode('n3', port, cluster.directory, { flags });
  t.after(() => moved.kill('SIGKILL'));
  await moved.start();
  await moved.sees(3);
  equal(await (await fetch(url(moved))).text(), 'yes');
  doesNotMatch(first.log, /refused/);
});
