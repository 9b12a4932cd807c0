// Starts SeaweedFS, a real S3-compatible server, on loopback and with its telemetry off.

import { equal } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import aws4 from 'aws4';
import { freePorts } from './free-ports.ts';
import type { Issued } from './host/test-certificates.ts';
import { toolPath } from './tools.ts';
import { until } from './until.ts';

export interface ObjectStorage {
  readonly url: string;
  /** Serves the same objects with the certificate given to startSeaweedFs(), if there is one. */
  readonly httpsUrl: string;
  /** The variables for a command: the endpoint and credentials, and no files of the developer. */
  readonly env: Readonly<Record<string, string>>;
  /** Sends a signed request, independently of the client under test. */
  request(method: string, path: string, body?: string | Buffer): Promise<Response>;
  /** Returns the variables with temporary credentials, which the server has issued. */
  assumeRole(): Promise<Record<string, string>>;
}

/** The bucket that exists from the start. */
export const BUCKET = 'backups';
/** A key pair that may only read and list. */
export const READER = { AWS_ACCESS_KEY_ID: 'reader-key', AWS_SECRET_ACCESS_KEY: 'reader-secret' };
const ADMIN = { accessKeyId: 'admin-key', secretAccessKey: 'admin/secret+1' };
export const ROLE = 'arn:aws:iam::role/backup';

function identity(name: string, accessKey: string, secretKey: string, actions: string[]) {
  return { name, credentials: [{ accessKey, secretKey }], actions };
}

async function writeConfiguration(directory: string): Promise<string[]> {
  const [users, roles] = [join(directory, 'users.json'), join(directory, 'roles.json')];
  const identities = [
    identity('admin', ADMIN.accessKeyId, ADMIN.secretAccessKey, ['Admin']),
    identity('reader', READER.AWS_ACCESS_KEY_ID, READER.AWS_SECRET_ACCESS_KEY, ['Read', 'List']),
  ];
  const allow = (rule: object) => ({
    Version: '2012-10-17',
    Statement: [{ Effect: 'Allow', ...rule }],
  });
  const signingKey = randomBytes(32).toString('base64');
  const trustPolicy = allow({ Principal: '*', Action: ['sts:AssumeRole'] });
  const iam = {
    sts: { tokenDuration: '1h', maxSessionLength: '1h', issuer: 'test', signingKey },
    policies: [{ name: 'all', document: allow({ Action: ['s3:*'], Resource: ['*'] }) }],
    roles: [{ roleName: 'backup', roleArn: ROLE, attachedPolicies: ['all'], trustPolicy }],
  };
  await writeFile(users, JSON.stringify({ identities }));
  await writeFile(roles, JSON.stringify(iam));
  return [`-s3.config=${users}`, `-s3.iam.config=${roles}`];
}

/** The server stops and its data is removed when the test ends. */
export async function startSeaweedFs(t: TestContext, tls?: Issued): Promise<ObjectStorage> {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-s3-'));
  const port = await freePorts(9);
  const listeners = ['s3', 'master', 'volume', 'filer'].flatMap((name, index) => [
    `-${name}.port=${port + 1 + 2 * index}`,
    `-${name}.port.grpc=${port + 2 + 2 * index}`,
  ]);
  const https = tls && [
    `-s3.port.https=${port}`,
    `-s3.cert.file=${tls.cert}`,
    `-s3.key.file=${tls.key}`,
  ];
  const args = [
    ...['server', '-s3', `-dir=${directory}`, '-ip=127.0.0.1', '-ip.bind=127.0.0.1'],
    ...['-master.telemetry=false', '-master.peers=none', '-s3.port.iceberg=0'],
    ...['-master.volumeSizeLimitMB=1000', '-volume.max=30', '-volume.minFreeSpace=100MiB'],
    ...['s3', 'filer'].map((name) => `-${name}.localSocket=${join(directory, `${name}.sock`)}`),
    ...listeners,
    ...(https ?? []),
    ...(await writeConfiguration(directory)),
  ];
  const server = spawn(toolPath('seaweedfs'), args, { cwd: directory, env: {}, stdio: 'ignore' });
  const exited = once(server, 'exit');
  t.after(async () => {
    server.kill('SIGKILL');
    await exited;
    await rm(directory, { recursive: true });
  });
  const url = `http://127.0.0.1:${port + 1}`;
  const request = (method: string, path: string, body?: string | Buffer, service = 's3') => {
    const target = { host: new URL(url).host, service, region: 'us-east-1', method, path, body };
    const signed = Object.entries(aws4.sign(target, ADMIN).headers ?? {});
    const headers = signed.map(([name, value]): [string, string] => [name, String(value)]);
    return fetch(`${url}${path}`, { method, headers, body: body ?? null });
  };
  await until('SeaweedFS has created a bucket', () => {
    equal(server.exitCode, null, 'SeaweedFS has exited');
    return request('PUT', `/${BUCKET}`).then(
      ({ ok }) => ok,
      () => false,
    );
  });
  const env = {
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_ENDPOINT_URL: url,
    AWS_ENDPOINT_URL_S3: url,
    AWS_ACCESS_KEY_ID: ADMIN.accessKeyId,
    AWS_SECRET_ACCESS_KEY: ADMIN.secretAccessKey,
    AWS_SESSION_TOKEN: '',
    AWS_CA_BUNDLE: '',
    AWS_CONFIG_FILE: join(directory, 'absent'),
    AWS_SHARED_CREDENTIALS_FILE: join(directory, 'absent'),
  };
  const assumeRole = async () => {
    const form = `Action=AssumeRole&Version=2011-06-15&RoleSessionName=test&RoleArn=${ROLE}`;
    const response = await request('POST', '/', form, 'sts');
    const xml = await response.text();
    equal(response.status, 200, xml);
    const field = (name: string) => new RegExp(`<${name}>([^<]+)`).exec(xml)?.[1] ?? '';
    return {
      AWS_ACCESS_KEY_ID: field('AccessKeyId'),
      AWS_SECRET_ACCESS_KEY: field('SecretAccessKey'),
      AWS_SESSION_TOKEN: field('SessionToken'),
    };
  };
  return { url, httpsUrl: `https://127.0.0.1:${port}`, env, request, assumeRole };
}
