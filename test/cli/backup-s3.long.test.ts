// Tests backups in object storage against SeaweedFS. A relay in front of it injects faults.

import { deepEqual, doesNotMatch, equal, fail, match, ok, rejects } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage, request } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { createInterface } from 'node:readline';
import { pipeline } from 'node:stream';
import { type TestContext, test } from 'node:test';
import { ClusterCopies } from '../../src/tools/admin/backup/cluster-copies.ts';
import { S3Store } from '../../src/tools/admin/backup/s3-store.ts';
import { selectBackup } from '../../src/tools/admin/restore/select-backup.ts';
import { S3Client } from '../../src/tools/admin/s3/s3-client.ts';
import { listUploads } from '../../src/tools/admin/s3/s3-listing.ts';
import { resolveS3Settings } from '../../src/tools/admin/s3/s3-settings.ts';
import { useAwsEnvironment } from '../support/aws-environment.ts';
import { DamagedBackups } from '../support/backup-damage.contract.ts';
import { LONG_TIMEOUT } from '../support/clients/load.ts';
import { PROGRAM, type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { TestAuthority } from '../support/host/test-certificates.ts';
import { isThorough } from '../support/inputs/test-repeats.ts';
import { BUCKET, READER, ROLE, startSeaweedFs } from '../support/seaweedfs.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';

type Fault = 'busy' | 'denied' | 'lost response' | 'cut response' | undefined;
type Variables = Readonly<Record<string, string>>;

/** Forwards requests to `url`, except where `faults.choose` returns a fault. */
async function startRelay(t: TestContext, url: string) {
  const faults = { choose: (_: IncomingMessage): Fault => undefined };
  const server = createServer((incoming, outgoing) => {
    const fault = faults.choose(incoming);
    if (fault === 'busy' || fault === 'denied') {
      const [status, code] = fault === 'busy' ? [503, 'SlowDown'] : [403, 'AccessDenied'];
      const refuse = () => outgoing.writeHead(status).end(`<Error><Code>${code}</Code></Error>`);
      return void incoming.resume().on('end', refuse);
    }
    const { method, url: path, headers } = incoming;
    const forwarded = request(url, { method, path, headers, agent: false }, (response) => {
      if (fault === 'lost response')
        return void response.resume().on('end', () => outgoing.destroy());
      outgoing.writeHead(response.statusCode ?? 0, response.headers);
      if (fault !== 'cut response') return void response.pipe(outgoing);
      response.once('data', (chunk) => outgoing.write(chunk.subarray(1), () => outgoing.destroy()));
    });
    incoming.pipe(forwarded).on('error', () => outgoing.destroy());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  return { faults, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` };
}

test('backups in object storage', requires('seaweedfs', 'openssl'), async (t) => {
  const authority = new TestAuthority();
  t.after(() => authority.remove());
  const [storage, cluster] = await Promise.all([
    startSeaweedFs(t, authority.issue('storage')),
    startCluster({ nodes: 1, owner: t }),
  ]);
  useAwsEnvironment(t, storage.url, storage.env);
  const relay = await startRelay(t, storage.url);
  const node = cluster.nodes[0] as RunningNode;
  const redis = await cluster.connect(0, LONG_TIMEOUT);
  t.after(() => redis.close());
  const location = `s3://${BUCKET}/night ly/shöp+(1)`;
  const env = { ...storage.env, AWS_ENDPOINT_URL_S3: relay.url };
  const run = (command: string, ...args: string[]) => {
    return runKvorum([command, location, ...args, '--url', node.httpUrl], { env });
  };
  const succeed = async (command: string, ...args: string[]) => {
    const result = await run(command, ...args);
    equal(result.code, 0, result.stderr);
    return result;
  };
  const open = async (where: string, changes: Variables = {}, lockExpiryMs = 30_000) => {
    const settings = await resolveS3Settings(where, {}, { ...env, ...changes });
    const client = await S3Client.open(settings, { timeoutMs: 60_000, firstPauseMs: 1 });
    return { client, store: new S3Store(client, { notify: () => undefined, lockExpiryMs }) };
  };
  const names = async (where = location) => {
    const files = await Array.fromAsync((await open(where)).store.list());
    return files.map(({ name }) => name).sort();
  };
  // Ten of the larger values need a multipart upload, which the test of faults also makes.
  const value = randomBytes((isThorough ? 1024 : 64) * 1024);
  for (let key = 0; key < 10; key++) equal(await redis.send('SET', `big:${key}`, value), 'OK');

  await t.test('a backup that fails before its manifest is none, and is resumed', async () => {
    relay.faults.choose = ({ url }) => (url?.includes('.json') ? 'denied' : undefined);
    const { code, stderr } = await run('backup');
    equal(code, 1);
    match(stderr, /OBJECT_STORAGE_FAILED: cannot write .*backup-0001\.json/);
    relay.faults.choose = () => undefined;
    deepEqual(await names(), ['slots-000001.kvslots']);
    match((await run('restore')).stderr, /has no complete backup/);
    match((await succeed('backup')).stdout, /^backup 1: 10 keys.*fetched 0/);
  });

  await t.test('the next backup downloads only indexes, and --keep removes the first', async () => {
    equal(await redis.send('SET', 'order', 'paid'), 'OK');
    let downloaded = 0;
    relay.faults.choose = ({ headers: { range = '0-0' } }) => {
      const [from = 0, to = 0] = range.replace('bytes=', '').split('-').map(Number);
      downloaded += to - from;
      return undefined;
    };
    match((await succeed('backup', '--keep', '1')).stdout, /^backup 2: 11 keys/);
    ok(downloaded > 0 && downloaded < 100_000, `${downloaded} bytes`);
    deepEqual(await names(), [
      'backup-0002.json',
      'latest-0002.new',
      'slots-000001.kvslots',
      'slots-000002.kvslots',
    ]);
  });

  await t.test(
    'a backup is restored by its date, with a private authority and a role',
    async () => {
      equal(await redis.send('FLUSHALL'), 'OK');
      const { begunAt } = await selectBackup((await open(location)).store, {}, fail);
      const date = begunAt.slice(0, 10);
      const tls = ['--s3-endpoint', storage.httpsUrl, '--s3-ca', authority.ca];
      const args = ['restore', location, '--backup', date, ...tls, '--url', node.httpUrl];
      const { stdout, stderr } = await runKvorum(args, {
        env: { ...env, ...(await storage.assumeRole()) },
      });
      match(stdout, /11 keys written/, stderr);
      deepEqual(await redis.send('GET', 'big:9'), value);
    },
  );

  await t.test('a profile assumes a role, and reaches STS and S3 through a proxy', async (t) => {
    const tunnels: unknown[] = [];
    const { host, port } = new URL(storage.httpsUrl);
    const proxy = createServer().on('connect', ({ url, headers }, socket) => {
      if (headers['proxy-authorization'] !== `Basic ${btoa('me:right')}`) {
        return void socket.end('HTTP/1.1 407 Proxy Authentication Required\r\n\r\n');
      }
      tunnels.push(url);
      socket.write('HTTP/1.1 200 OK\r\n\r\n');
      pipeline(socket, connect(Number(port), '127.0.0.1'), socket, () => socket.destroy());
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    t.after(() => proxy.close());
    const file = `${authority.ca}.config`;
    const config = [
      `[default]\nrole_arn = ${ROLE}\nsource_profile = keys\nca_bundle = ${authority.ca}`,
      `[profile keys]\naws_access_key_id = ${storage.env.AWS_ACCESS_KEY_ID}`,
      `aws_secret_access_key = ${storage.env.AWS_SECRET_ACCESS_KEY}`,
    ];
    writeFileSync(file, config.join('\n'));
    const list = (password: string) => {
      const variables = {
        AWS_ENDPOINT_URL: storage.httpsUrl,
        AWS_CONFIG_FILE: file,
        AWS_SHARED_CREDENTIALS_FILE: `${file}.absent`,
        NO_PROXY: '<-loopback>',
        HTTPS_PROXY: `http://me:${password}@127.0.0.1:${(proxy.address() as AddressInfo).port}`,
      };
      return runKvorum(['restore', location, '--list'], { env: variables });
    };
    const { code, stderr } = await list('right');
    deepEqual([code, stderr, tunnels[0]], [0, '', host]);
    const refused = await list('mistyped');
    match(refused.stderr, /no S3 credentials from the profile "default".*407/);
    doesNotMatch(refused.stderr, /mistyped/);
  });

  await t.test('an overwritten object is corruption, and its slots are fetched again', async () => {
    const path = `/${BUCKET}/night%20ly/sh%C3%B6p%2B%281%29/slots-000002.kvslots`;
    equal((await storage.request('PUT', path, 'rotten')).status, 200);
    match((await run('restore', '--check')).stderr, /CORRUPTION: slots-000002/);
    match((await succeed('backup')).stderr, /fetched again/);
  });

  await t.test('after damage to any one object, each point is exact or refused', async () => {
    const pathOf = (name: string) => `/${BUCKET}/damage/${encodeURI(name)}`;
    const backups = await DamagedBackups.create({
      store: (await open(`s3://${BUCKET}/damage`, storage.env)).store,
      cluster: await ClusterCopies.open({ url: node.httpUrl, timeout: '60s' }),
      redis,
      write: async (name, bytes) => ok((await storage.request('PUT', pathOf(name), bytes)).ok),
      remove: async (name) => ok((await storage.request('DELETE', pathOf(name))).ok),
    });
    await backups.checkProperty(isThorough ? 1 : 0, [
      { kind: 'remove', name: 'backup-0007.json', position: 0 },
      { kind: 'add', name: 'lock.txt', position: 0 },
    ]);
  });

  await t.test('--every outlasts a failure of its credentials at the start', async (t) => {
    const keys = `${authority.ca}.keys`;
    writeFileSync(`${keys}.config`, `[default]\ncredential_process = cat ${keys}`);
    const { AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, ...others } = storage.env;
    const args = [PROGRAM, 'backup', location, '--every', '1s', '--url', node.httpUrl];
    const child = spawn(process.execPath, args, {
      env: { ...others, PATH: process.env.PATH, AWS_CONFIG_FILE: `${keys}.config` },
    });
    const closed = once(child, 'close');
    t.after(() => child.kill() && closed);
    const readLine = async (stream: NodeJS.ReadableStream) => {
      return String(await Promise.race([once(createInterface(stream), 'line'), closed]));
    };
    match(await readLine(child.stderr), /will be repeated: got no S3 credentials/);
    const issued = { AccessKeyId: AWS_ACCESS_KEY_ID, SecretAccessKey: AWS_SECRET_ACCESS_KEY };
    writeFileSync(keys, JSON.stringify({ Version: 1, ...issued }));
    match(await readLine(child.stdout), /^backup \d+: /);
  });

  await t.test('every request survives a refusal and a lost or cut response', async () => {
    const attempts = new Map<string, number>();
    relay.faults.choose = ({ method, url, headers }) => {
      const key = `${method} ${url} ${headers.range}`;
      const attempt = attempts.get(key) ?? 0;
      attempts.set(key, attempt + 1);
      return (['busy', headers.range ? 'cut response' : 'lost response'] as const)[attempt];
    };
    const { store } = await open(`s3://${BUCKET}/faults`);
    const writer = await store.lock();
    for (const bytes of [randomBytes(9 * 1024 * 1024), randomBytes(100)]) {
      const name = `slots-${bytes.length}000.kvslots`;
      const draft = await writer.create(name);
      await draft.append(bytes);
      await draft.commit();
      ok(bytes.equals(await store.read(name, 0, await store.sizeOf(name))));
    }
    const second = await writer.create('slots-100000.kvslots');
    await rejects(second.commit(), /another process has written/);
    await writer.release();
    relay.faults.choose = () => 'busy';
    await rejects(store.sizeOf('slots-100000.kvslots'), { code: 'OBJECT_STORAGE_FAILED' });
    relay.faults.choose = () => undefined;
  });

  await t.test('a live lock excludes; an expired lock is taken over and fenced', async () => {
    const where = `s3://${BUCKET}/locks`;
    const holder = await (await open(where, {}, 3_000)).store.lock();
    const patient = await open(where, {}, 3_600_000);
    const rival = await open(where, {}, 12_000);
    await rejects(rival.store.lock(), { code: 'DIRECTORY_LOCKED' });
    await holder.release();
    // This writer renews so rarely that it looks like a killed process.
    const paused = await patient.store.lock();
    const draft = await paused.create('slots-000001.kvslots');
    await draft.append(Buffer.alloc(8 * 1024 * 1024 + 1));
    equal((await listUploads(patient.client)).length, 1);
    const successor = await (await open(where, {}, 1_500)).store.lock();
    deepEqual(await listUploads(patient.client), []);
    await rejects(draft.commit(), /was taken over/);
    await rejects(paused.remove(['backup-0001.json']), /was taken over/);
    await Promise.all([paused.release(), successor.release()]);
    deepEqual(await names(where), []);
  });

  await t.test('a pin is seen until it is released or expires', async () => {
    const where = `s3://${BUCKET}/pins`;
    const { client, store } = await open(where);
    const [first, second] = [await store.pin(7), await store.pin(8)];
    const writer = await store.lock();
    deepEqual(await writer.listPinned(), [7, 8]);
    await first.release();
    deepEqual(await writer.listPinned(), [8]);
    await writer.release();
    const impatient = await new S3Store(client, { notify: fail, pinExpiryMs: 1 }).lock();
    await until('the pin has expired', async () => (await impatient.listPinned()).length === 0);
    await impatient.release();
    deepEqual(await names(where), []);
    await second.release();
  });

  await t.test('wrong settings are explained, without credentials', async () => {
    const cases: [Variables, RegExp, string?][] = [
      [{ AWS_ACCESS_KEY_ID: 'unknown-key' }, /does not know the access key from the environment/],
      [{ AWS_SECRET_ACCESS_KEY: 'wrong-secret' }, /secret key .* does not match/],
      [{ ...(await storage.assumeRole()), AWS_SESSION_TOKEN: '' }, /does not know the access key/],
      [{}, /there is no bucket "absent"/, 's3://absent/shop'],
      [READER, /cannot write .*lock\..*AccessDenied/],
      [{ AWS_ENDPOINT_URL_S3: storage.httpsUrl }, /not signed by a trusted authority/],
      [{ AWS_ENDPOINT_URL_S3: storage.url.replace('http', 'https') }, /does not speak TLS/],
      [{ AWS_ENDPOINT_URL_S3: node.httpUrl }, /cannot list .* answered 404$/],
    ];
    for (const [changes, expected, where = location] of cases) {
      await rejects((await open(where, changes)).store.lock(), ({ message }: Error) => {
        match(message, expected);
        doesNotMatch(message, /\w+-key|\w[-/]secret/);
        return true;
      });
    }
  });

  await t.test('a wrong clock is named', async (t) => {
    t.mock.timers.enable({ apis: ['Date'], now: Date.now() + 3_600_000 });
    await rejects(names(), /the clock of this machine is 60 minutes ahead of the server's/);
  });
});
