// Tests the answers that the real server in test/cli/backup-s3.long.test.ts never gives.

import { deepEqual, doesNotMatch, equal, match, rejects } from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import fc from 'fast-check';
import { mutants } from '../../../test/support/inputs/test-fuzz.ts';
import { S3Client } from './s3-client.ts';
import { listObjects } from './s3-listing.ts';
import { explainResponse } from './s3-response.ts';
import { resolveS3Settings } from './s3-settings.ts';
import { S3Upload } from './s3-upload.ts';

const KEYS = { AWS_ACCESS_KEY_ID: 'AKID', AWS_SECRET_ACCESS_KEY: 'SECRET\n' };

function makeHome(t: TestContext): string {
  const home = mkdtempSync(join(tmpdir(), 'kvorum-aws-'));
  t.after(() => rmSync(home, { recursive: true }));
  return home;
}

type Answer = readonly [status: number, body: string, headers?: Record<string, string>];

async function connect(t: TestContext, env: object, answer: (asked: IncomingMessage) => Answer) {
  const server = createServer((asked, response) => {
    const [status, body, headers] = answer(asked.resume());
    response.writeHead(status, headers).end(body);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  const s3Endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const settings = resolveS3Settings(
    's3://bucket/a',
    { s3Endpoint },
    { HOME: makeHome(t), ...env },
  );
  return await S3Client.open(settings, { timeoutMs: 60_000, firstPauseMs: 1 });
}

const errorXml = (code: string, rest = '') => `<Error><Code>${code}</Code>${rest}</Error>`;

test('a wrong region is named, and a redirect is not followed', async (t) => {
  const answers: Answer[] = [
    [301, errorXml('PermanentRedirect'), { 'x-amz-bucket-region': 'eu-west-2', location: '/b' }],
    [400, errorXml('AuthorizationHeaderMalformed', '<Region>eu-west-2</Region>')],
  ];
  const client = await connect(t, KEYS, () => answers.shift() as Answer);
  while (answers.length > 0) {
    await rejects(client.send({ method: 'GET' }), /in the region eu-west-2, not us-east-1/);
  }
});

test('an expired session token is replaced from the credentials file', async (t) => {
  const file = join(makeHome(t), 'credentials');
  const keys = '[default]\naws_access_key_id=a\naws_secret_access_key=b\naws_session_token=';
  writeFileSync(file, `${keys}old`);
  const client = await connect(t, { AWS_SHARED_CREDENTIALS_FILE: file }, ({ headers }) => {
    return headers['x-amz-security-token'] === 'new' ? [200, ''] : [400, errorXml('ExpiredToken')];
  });
  await rejects(client.send({ method: 'GET' }), /session token .* is expired/);
  writeFileSync(file, `${keys}new`);
  equal((await client.send({ method: 'GET' })).status, 200);
});

test('a listing is read to its end, and a part of it is never taken for the whole', async (t) => {
  const page = (key: string, rest: string): Answer => {
    return [
      200,
      `<ListBucketResult><Contents><Key>${key}</Key></Contents>${rest}</ListBucketResult>`,
    ];
  };
  let more = '<NextContinuationToken>t+/=</NextContinuationToken>';
  const client = await connect(t, KEYS, ({ url }) => {
    if (url?.includes('continuation-token=t%2B%2F%3D')) return page('a/y&amp;z', '');
    return page('a/x', `<IsTruncated>true</IsTruncated>${more}`);
  });
  const list = () => Array.fromAsync(listObjects(client), ({ name }) => name);
  deepEqual(await list(), ['x', 'y&z']);
  more = '';
  await rejects(list(), /did not answer with the listing/);
});

test('an upload works without conditional writes, and fails on an error in a 200', async (t) => {
  let mark = '';
  const client = await connect(t, KEYS, ({ method, headers }) => {
    if (method === 'POST') return [200, `\n ${errorXml('InvalidPart')}`];
    if (headers['if-none-match']) return [501, errorXml('NotImplemented')];
    if (method === 'PUT') mark = String(headers['x-amz-meta-kvorum-upload']);
    return [200, '', { 'x-amz-meta-kvorum-upload': mark, etag: '"e"' }];
  });
  equal(await new S3Upload(client, 'x').commit(), 'e');
  await rejects(client.send({ method: 'POST', name: 'x' }), /answered 200 InvalidPart/);
});

test('any error response is explained without the credentials that it quotes', (t) => {
  const env = { ...KEYS, HOME: makeHome(t), AWS_SESSION_TOKEN: 'TOKEN' };
  const settings = resolveS3Settings('s3://shop', {}, env);
  const request = { action: 'read', settings, credentials: settings.loadCredentials() };
  const sample = Buffer.from(errorXml('Odd', '<Message>AKID &lt;SECRET&gt; TOKEN</Message>'));
  const property = fc.property(mutants([sample]), (bytes) => {
    const response = { status: 400, headers: {}, body: Buffer.from(bytes) };
    const { message } = explainResponse(response, request);
    match(message, /^cannot read: /);
    doesNotMatch(message, /AKID|SECRET|TOKEN/);
  });
  fc.assert(property, { examples: [[sample]] });
});
