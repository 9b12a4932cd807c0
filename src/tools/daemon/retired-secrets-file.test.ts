import { deepEqual, equal, rejects } from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { readSecrets, type Secrets } from '../../base/host/network/cluster-secrets.ts';
import { silentLog } from '../../base/host/node-log.ts';
import { openRetiredSecrets, RETIRED_SECRETS_NAME } from './retired-secrets-file.ts';

const OLD = 'o'.repeat(32);
const NEW = 'n'.repeat(32);

function setUp(t: TestContext) {
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-secrets-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const file = { path: join(directory, 'secret'), from: '--cluster-secret-file' };
  let known: Secrets | undefined;
  const renew = async (...secrets: readonly string[]) => {
    writeFileSync(file.path, secrets.join('\n'));
    known = await readSecrets(file, await openRetiredSecrets(directory, silentLog), known);
    deepEqual(known.all.map(String), secrets);
  };
  const restart = (...secrets: readonly string[]) => {
    known = undefined;
    return renew(...secrets);
  };
  return { directory, renew, restart };
}

test('an outdated file brings back no retired secret, but a rotation does', async (t) => {
  const { directory, renew, restart } = setUp(t);
  await restart(OLD);
  await renew(OLD, NEW);
  await renew(NEW, OLD);
  await rejects(renew(OLD), /has retired/);
  await renew(NEW);
  await rejects(renew(OLD), /has retired/);
  await rejects(restart(OLD), /has retired/);
  equal(readFileSync(join(directory, RETIRED_SECRETS_NAME), 'utf8').includes(OLD), false);

  await restart(NEW);
  await renew(NEW, OLD);
  await renew(OLD, NEW);
  await restart(OLD);
});

test('an abandoned rotation and a wrong file retire nothing', async (t) => {
  const { renew, restart } = setUp(t);
  await restart(OLD);
  await renew(OLD, NEW);
  await renew(OLD);
  await renew(NEW);
  await restart(OLD);
});

test('a new secret in the wrong line can be taken back, and then be rotated to', async (t) => {
  const { renew, restart } = setUp(t);
  await restart(OLD);
  await renew(NEW, OLD);
  await renew(OLD);
  await restart(OLD);
  await renew(OLD, NEW);
  await renew(NEW, OLD);
  await restart(NEW);
});
