import { deepEqual, equal, match, rejects } from 'node:assert/strict';
import { after, test } from 'node:test';
import { TestAuthority } from '../../../test/support/host/test-certificates.ts';
import { openSecurity } from '../../base/host/network/security.ts';
import { nodeClock } from '../../base/host/node-clock.ts';
import { silentLog } from '../../base/host/node-log.ts';
import { readNodeConfig } from '../config/node-config.ts';
import { readUserFile } from '../config/user-sources.ts';
import { mayPassByItself, type StartObstacle, waitOutObstacles } from './start-obstacles.ts';

const authority = new TestAuthority();
after(() => authority.remove());
const { cert, key } = authority.issue('n1');
const DAY_MS = 86_400_000;

const configure = (variables: Record<string, string>) => {
  return readNodeConfig({}, { KVORUM_INSECURE_NO_AUTH: 'true', ...variables });
};

test('the address of each listener is awaited, and so is a host name', async () => {
  // No machine has an address in 100::/64 (RFC 6666), and a DNS label has at most 63 characters.
  for (const [variable, host, message] of [
    ['KVORUM_LISTEN', '[100::1]', /does not have that address.*correct --listen/],
    ['KVORUM_HTTP', '[100::1]', /correct --http/],
    ['KVORUM_PEER', '[100::1]', /correct --peer/],
    ['KVORUM_METRICS_LISTEN', '[100::1]', /correct --metrics-listen/],
    ['KVORUM_PEER', `${'x'.repeat(64)}.invalid`, /does not resolve/],
  ] as const) {
    const onObstacle = ({ error }: StartObstacle) => {
      throw new Error(`${error.message}. ${error.fix}`);
    };
    const config = await configure({ [variable]: `${host}:7501` });
    await rejects(waitOutObstacles(config, { clock: nodeClock(), onObstacle }), message);
  }
});

test('a clock that is behind is awaited, and each obstacle is reported once', async () => {
  const config = await configure({ KVORUM_TLS_CERT: cert, KVORUM_TLS_KEY: key });
  const readings = [0, 1_000, Date.now() - DAY_MS];
  const messages: string[] = [];
  await waitOutObstacles(config, {
    clock: { wallMs: () => readings.shift() ?? Date.now() },
    onObstacle: ({ error }) => messages.push(error.message),
  });
  deepEqual([messages.length, readings], [2, []]);
  match(messages.join('\n'), /a date before 2026\n.*is not valid yet/);
});

test('a missing file and an expired certificate may pass, but a wrong key does not', async () => {
  const old = authority.issue('old', { days: -1 });
  const judge = async (files: { cert: string; key: string }) => {
    const { security } = await configure({
      KVORUM_TLS_CERT: files.cert,
      KVORUM_TLS_KEY: files.key,
    });
    return await openSecurity(security, { clock: nodeClock(), log: silentLog }).catch(
      mayPassByItself,
    );
  };
  equal(await judge(old), true);
  equal(await judge({ cert: `${cert}.absent`, key }), true);
  equal(await judge({ cert, key: old.key }), false);
  await rejects(async () => readUserFile(`${cert}.absent`), mayPassByItself);
});
