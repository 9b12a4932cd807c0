// Gives the command line URLs with TLS for the ports of a node without TLS.

import { doesNotMatch, match } from 'node:assert/strict';
import { test } from 'node:test';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';

test('a URL with TLS for a plain port gets advice on the URL, not on certificates', async (t) => {
  const { nodes } = await startCluster({ nodes: 1, owner: t });
  const { address, httpUrl, url } = nodes[0] as RunningNode;
  for (const words of [
    ['get', 'key', '--url', `rediss://${address}`],
    ['status', '--url', `rediss://${address}`],
    ['status', '--url', httpUrl.replace('http', 'https')],
    ['import', `rediss://${address}`, '--url', url],
  ]) {
    const { stderr } = await runKvorum(words);
    match(stderr, /does not speak TLS.*Connect without TLS/s);
    doesNotMatch(stderr, /certificate/);
  }
});
