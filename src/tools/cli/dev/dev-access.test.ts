import { deepEqual, equal, rejects } from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { readDevAccess } from './dev-access.ts';

test('the files with access rules become flags', async () => {
  const { flags } = await readDevAccess(undefined, {
    KVORUM_ACL_FILE: 'a',
    KVORUM_CLUSTER_SECRET_FILE: 'b',
    KVORUM_PASSWORD_FILE: 'c',
    KVORUM_DATA: 'ignored',
  });
  deepEqual(flags, { 'acl-file': 'a', 'cluster-secret-file': 'b', 'password-file': 'c' });
});

test('the login of a client does not become the password of the nodes', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-dev-access-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const config = join(directory, 'kvorum.toml');
  writeFileSync(config, 'password-file = "password"\n');
  const login = { KVORUM_PASSWORD: 'secret' };
  equal((await readDevAccess(undefined, login)).password, 'secret');
  equal((await readDevAccess(config, login)).password, undefined);
  equal((await readDevAccess(undefined, { ...login, KVORUM_USER: 'app' })).password, undefined);
});

test('TLS variables stop the start', async () => {
  await rejects(readDevAccess(undefined, { KVORUM_TLS_CERT: 'a' }), /apply KVORUM_TLS_CERT/);
});
