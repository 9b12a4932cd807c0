// Starts a Kvorum Redis server for one test file, on a free loopback port, with a real node on a
// simulated machine.

import { nodeClock } from '../../../src/base/host/node-clock.ts';
import { nodeRandom } from '../../../src/base/host/node-random.ts';
import type { Address } from '../../../src/base/ids.ts';
import {
  type RespServer,
  type RespServerOptions,
  startRespServer,
} from '../../../src/server/resp/resp-server.ts';
import { watchLog } from '../internal-errors/internal-errors.ts';
import { testAccess } from './test-access.ts';
import { NodeStore } from './test-node-store.ts';

export async function startTestServer(
  options: Partial<RespServerOptions> = {},
): Promise<RespServer> {
  const address = '127.0.0.1:0' as Address;
  const clock = nodeClock();
  const access = testAccess({ clock });
  const store = options.store ?? (await new NodeStore().open());
  return await startRespServer({
    address,
    store,
    access,
    clock,
    random: nodeRandom(),
    log: watchLog('n1'),
    ...options,
  });
}
