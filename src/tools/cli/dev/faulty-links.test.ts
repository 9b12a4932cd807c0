// Tests cuts and delays on virtual time.

import { deepEqual } from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import type { Network } from '../../../base/host/host.ts';
import { joinAddress } from '../../../base/ids.ts';
import { FaultyLinks } from './faulty-links.ts';

const PEER = joinAddress('peer', 1);
const OTHER = joinAddress('other', 1);

/** Opens an endpoint whose peers echo every frame. */
async function open(t: TestContext) {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  const links = new FaultyLinks({
    monotonicMs: () => Date.now(),
    after(ms, run) {
      const timer = setTimeout(run, ms);
      return { cancel: () => clearTimeout(timer) };
    },
  });
  const network: Network = {
    open: async (address, receiver) => ({
      address,
      send: (to, frame) => receiver.onFrame(Buffer.from(frame), { address: to, machine: '' }),
      connect: () => undefined,
      reconnect: () => true,
      close: async () => undefined,
    }),
  };
  const echoes: number[] = [];
  const receiver = { onFrame: (frame: Buffer) => echoes.push(...frame), onLost: () => undefined };
  const endpoint = await links.wrap(network).open(joinAddress('self', 1), receiver);
  return { links, endpoint, echoes };
}

test('a delay applies to each frame of one link, and copies the frame', async (t) => {
  const { links, endpoint, echoes } = await open(t);
  links.setFaults({ [PEER]: 100 });
  const reused = Buffer.of(1);
  endpoint.send(PEER, reused);
  t.mock.timers.tick(99);
  endpoint.send(PEER, reused.fill(2));
  endpoint.send(OTHER, reused.fill(3));
  deepEqual(echoes, [3]);
  t.mock.timers.tick(1);
  deepEqual(echoes, [3, 1]);
  t.mock.timers.tick(99);
  deepEqual(echoes, [3, 1, 2]);
});

test('a cut holds frames in their order until it ends or their channel reconnects', async (t) => {
  const { links, endpoint, echoes } = await open(t);
  links.setFaults({ [PEER]: 100 });
  endpoint.send(PEER, Buffer.of(1));
  links.setFaults({ [PEER]: 'cut' });
  endpoint.send(PEER, Buffer.of(2));
  endpoint.send(PEER, Buffer.of(9), 'gossip');
  t.mock.timers.tick(1_000);
  endpoint.reconnect(PEER, 'gossip', 0);
  deepEqual(echoes, []);
  links.setFaults({});
  endpoint.send(PEER, Buffer.of(3));
  deepEqual(echoes, [1, 2, 3]);
});
