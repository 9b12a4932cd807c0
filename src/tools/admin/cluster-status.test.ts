import { deepEqual, rejects } from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { fetchStatus } from './cluster-status.ts';

test('a node with the status of a release before 0.6.0 is refused as too old', async (t) => {
  let page: object = { conditions: [], engine: { deadBytes: 0, droppedBytes: 0 } };
  const server = createServer((_, response) => response.end(JSON.stringify(page)));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  const { port } = server.address() as AddressInfo;
  const flags = { url: `http://127.0.0.1:${port}`, timeout: '30s' };
  deepEqual(await fetchStatus(flags), page);
  for (page of [{ conditions: [], engine: { deadBytes: 0 } }, { warnings: [] }]) {
    await rejects(fetchStatus(flags), { code: 'NOT_UPGRADED', message: /release before 0\.6\.0/ });
  }
});
