import { strict as assert } from 'node:assert';
import { once } from 'node:events';
import { connect } from 'node:net';
import { test } from 'node:test';
import { testAccess } from '../../../test/support/server/test-access.ts';
import { startTestServer } from '../../../test/support/server/test-resp-server.ts';
import { nodeClock } from '../../base/host/node-clock.ts';

test('a subscriber that loses its permission is disconnected', async () => {
  const access = testAccess({ clock: nodeClock() });
  const server = await startTestServer({ access });
  const open = ['on', 'nopass', '+@all', '&news:*'];
  const cases: readonly (readonly [begin: string, lost: readonly string[] | 'user'])[] = [
    ['SUBSCRIBE news:1', 'user'],
    ['SUBSCRIBE news:1', ['resetchannels']],
    ['PSUBSCRIBE news:*', ['resetchannels', '&news:1']],
    ['MONITOR', ['-monitor']],
    ['CLIENT TRACKING ON BCAST', 'user'],
  ];
  for (const [begin, lost] of cases) {
    await access.setUser('ann', open);
    const socket = connect(server.info.port, '127.0.0.1');
    socket.write(`HELLO 3 AUTH ann x\r\n${begin}\r\nGET k\r\nECHO heard\r\n`);
    for (let heard = ''; !heard.includes('heard');) heard += (await once(socket, 'data'))[0];
    await access.setUser('ann', ['+ping']);
    assert.equal(server.info.connectionCount(), 1, `${begin}: other changes keep it open`);
    await (lost === 'user' ? access.deleteUsers(['ann']) : access.setUser('ann', lost));
    for (let turns = 0; turns < 100 && server.info.connectionCount() > 0; turns++) {
      await new Promise((resolve) => setImmediate(resolve));
    }
    assert.equal(server.info.connectionCount(), 0, `${begin}: permission revoked`);
    socket.destroy();
  }
  await server.close();
});
