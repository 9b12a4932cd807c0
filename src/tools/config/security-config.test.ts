import { deepEqual, match, rejects, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { KvorumError } from '../../base/errors.ts';
import { readNodeConfig } from './node-config.ts';
import { settingsFromFlags } from './node-setting.ts';
import { parseSecuritySettings } from './security-config.ts';

type Flags = Readonly<Record<string, string | undefined>>;

const TWO = 'n1=127.0.0.1:7001,n2=127.0.0.1:7002';

test('a certificate alone enables TLS, and its file may contain the key', () => {
  const cert = { path: 'a.pem', from: '--tls-cert' };
  const security = (flags: Flags) => {
    return parseSecuritySettings(settingsFromFlags(flags));
  };
  const none = { tls: undefined, isTlsRequired: false, secret: undefined };
  deepEqual(security({}), none);
  deepEqual(security({ tls: 'off', tlsCert: 'a.pem' }), none);
  const tls = { cert, key: cert, ca: undefined };
  deepEqual(security({ tlsCert: 'a.pem' }), { ...none, tls, isTlsRequired: true });
  deepEqual(security({ tlsCert: 'a.pem', tls: 'Optional' }), { ...none, tls });
  for (const flags of [{ tls: 'required' }, { tlsKey: 'a.key' }, { tlsCa: 'ca.pem' }]) {
    throws(() => security(flags), { message: /^--tls\S* needs a certificate of this node$/ });
  }
});

test('a node that cannot authenticate its peers does not start', async () => {
  const refused = async (flags: Flags) => {
    const error = await readNodeConfig(flags, {}).then(String, (thrown: KvorumError) => thrown);
    return error instanceof KvorumError ? `${error.message} ${error.fix}` : 'started';
  };
  const cluster = { cluster: TWO, nodeId: 'n1' };
  match(await refused({ ...cluster, tlsCert: 'a.pem' }), /TLS between nodes.*cluster-secret-file/);
  const beyond = { ...cluster, peer: '0.0.0.0:9001' };
  match(await refused(beyond), /0\.0\.0\.0:9001 is reachable.*--insecure-no-auth/);
  const guards = [
    { insecureNoAuth: 'true' },
    { clusterSecretFile: 'secret' },
    { tlsCert: 'a.pem', tlsCa: 'ca.pem' },
  ];
  for (const guard of guards) match(await refused({ ...beyond, ...guard }), /^started$/);
  const between = { tlsCert: 'a.pem', tlsCa: 'ca.pem', tls: 'optional' };
  match(await refused({ ...beyond, ...between }), /is reachable/);
});

test('client certificates authenticate clients, and need TLS to be required', async () => {
  const flags = { tlsCert: 'a.pem', tlsClientCa: 'ca.pem', peer: '127.0.0.1:9001' };
  await readNodeConfig({ ...flags, listen: '0.0.0.0:7001' }, {});
  for (const tls of ['optional', 'off']) {
    await rejects(readNodeConfig({ ...flags, tls }, {}), /cannot require certificates of clients/);
  }
});
