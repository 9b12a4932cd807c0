// Tests the answers that the real server in test/cli/backup-s3.long.test.ts never gives, and
// the sources of credentials. One server on loopback stands for S3, STS, SSO and the container
// agent.

import { deepEqual, doesNotMatch, equal, match, rejects } from 'node:assert/strict';
import { hash } from 'node:crypto';
import dns from 'node:dns';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import * as fc from 'fast-check';
import { useAwsEnvironment } from '../../../../test/support/aws-environment.ts';
import { mutants } from '../../../../test/support/inputs/test-fuzz.ts';
import { S3Store } from '../backup/s3-store.ts';
import { S3Client } from './s3-client.ts';
import { listObjects } from './s3-listing.ts';
import { resolveS3Settings } from './s3-settings.ts';
import { S3Upload } from './s3-upload.ts';
import { StorageOutage } from './storage-outage.ts';

const KEYS = { AWS_ACCESS_KEY_ID: 'AKID', AWS_SECRET_ACCESS_KEY: 'SECRET\n' };

function makeHome(t: TestContext): string {
  const home = mkdtempSync(join(tmpdir(), 'kvorum-aws-'));
  t.after(() => rmSync(home, { recursive: true }));
  return home;
}

type Answer = readonly [status: number, body: string, headers?: Record<string, string>];

type Handler = (asked: IncomingMessage) => Answer;

async function serve(t: TestContext, answer: Handler): Promise<string> {
  const server = createServer((asked, response) => {
    const [status, body, headers] = answer(asked);
    asked.resume().on('end', () => response.writeHead(status, headers).end(body));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

async function connect(t: TestContext, env: object, answer: Handler) {
  useAwsEnvironment(t, await serve(t, answer), { HOME: makeHome(t), ...env });
  return await open();
}

async function open() {
  const settings = await resolveS3Settings('s3://bucket/a', {}, process.env);
  return await S3Client.open(settings, { timeoutMs: 60_000, firstPauseMs: 1 });
}

const EMPTY: Answer = [200, '<ListBucketResult></ListBucketResult>'];
const listAll = (client: S3Client) => Array.fromAsync(listObjects(client));
const errorXml = (code: string, rest = '') => `<Error><Code>${code}</Code>${rest}</Error>`;

test('a wrong region is named, and a redirect is not followed', async (t) => {
  const answers: Answer[] = [
    [301, errorXml('PermanentRedirect'), { 'x-amz-bucket-region': 'eu-west-2', location: '/b' }],
    [400, errorXml('AuthorizationHeaderMalformed', '<Region>eu-west-2</Region>')],
  ];
  const client = await connect(t, KEYS, () => answers.shift() as Answer);
  while (answers.length > 0) {
    await rejects(listAll(client), /in the region eu-west-2, not us-east-1/);
  }
});

test('the region of other storage need not be a host name', async (t) => {
  const client = await connect(t, { ...KEYS, AWS_REGION: 'home_lab' }, ({ headers }) => {
    return headers.authorization?.includes('/home_lab/s3/') ? EMPTY : [403, ''];
  });
  deepEqual(await listAll(client), []);
});

test('an expired session token is replaced from the credentials file', async (t) => {
  const file = join(makeHome(t), 'credentials');
  const keys = '[default]\naws_access_key_id=a\naws_secret_access_key=b\naws_session_token=';
  writeFileSync(file, `${keys}old`);
  const client = await connect(t, { AWS_SHARED_CREDENTIALS_FILE: file }, ({ headers }) => {
    return headers['x-amz-security-token'] === 'new' ? EMPTY : [400, errorXml('ExpiredToken')];
  });
  await rejects(listAll(client), /session token .* is expired/);
  writeFileSync(file, `${keys}new`);
  deepEqual(await listAll(client), []);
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
  const client = await connect(t, KEYS, ({ method, url, headers }) => {
    if (url?.includes('?uploads')) return [200, '<Result><UploadId>1</UploadId></Result>'];
    if (method === 'POST') return [200, `\n ${errorXml('InvalidPart')}`];
    if (headers['if-none-match']) return [501, errorXml('NotImplemented')];
    if (method === 'PUT') mark = String(headers['x-amz-meta-kvorum-upload']);
    return [200, '', { 'x-amz-meta-kvorum-upload': mark, etag: '"e"' }];
  });
  equal(await new S3Upload(client, 'x').commit(), 'e');
  const large = new S3Upload(client, 'x');
  await large.append(Buffer.alloc(8 * 1024 * 1024 + 1));
  await rejects(large.commit(), /answered 200 InvalidPart/);
});

test('any error response is explained without the credentials that it quotes', async (t) => {
  let body = '';
  const client = await connect(t, { ...KEYS, AWS_SESSION_TOKEN: 'TOKEN' }, () => [400, body]);
  const sample = Buffer.from(errorXml('Odd', '<Message>AKID &lt;SECRET&gt; TOKEN</Message>'));
  const property = fc.property(mutants([sample]), async (bytes) => {
    body = Buffer.from(bytes).toString();
    await rejects(listAll(client), ({ message }: Error) => {
      match(message, sample.equals(bytes) ? /: … <…> … \(.* 400 Odd\)$/ : /^cannot list /);
      doesNotMatch(message, /AKID|SECRET|TOKEN/);
      return true;
    });
  });
  await fc.assert(property, { examples: [[sample]] });
});

test('a web page is not taken for an empty bucket', async (t) => {
  const client = await connect(t, KEYS, () => [200, '<html><body>Welcome</body></html>']);
  await rejects(listAll(client), /did not answer with the listing/);
});

test('an endpoint may have a path, and NO_PROXY exempts it from the proxy', async (t) => {
  const paths: unknown[] = [];
  const HTTP_PROXY = (await serve(t, () => [407, ''])).replace('http://', '');
  const client = await connect(t, { ...KEYS, HTTP_PROXY, NO_PROXY: '<-loopback>' }, ({ url }) => {
    paths.push(url?.split('?')[0]);
    return EMPTY;
  });
  await rejects(listAll(client), /answered 407/);
  process.env.NO_PROXY = '<-loopback>,127.0.0.1';
  for (const path of ['/s3', '/s3/']) {
    process.env.AWS_ENDPOINT_URL_S3 = `${process.env.AWS_ENDPOINT_URL}${path}`;
    await listAll(await open());
  }
  deepEqual(paths, ['/s3/bucket/', '/s3/bucket/']);
});

test('a domain in NO_PROXY includes its subdomains, but no similar name', async (t) => {
  // Not every system resolves the subdomains of localhost.
  const { lookup } = dns;
  t.mock.method(dns, 'lookup', (_: string, ...rest: unknown[]) => {
    Reflect.apply(lookup, dns, ['127.0.0.1', ...rest]);
  });
  const HTTP_PROXY = await serve(t, () => [407, '']);
  await connect(t, { ...KEYS, HTTP_PROXY, NO_PROXY: '<-loopback>, corp.localhost' }, () => EMPTY);
  const listAt = async (host: string) => {
    process.env.AWS_ENDPOINT_URL_S3 = process.env.AWS_ENDPOINT_URL?.replace('127.0.0.1', host);
    return await listAll(await open());
  };
  deepEqual(await listAt('corp.localhost'), []);
  deepEqual(await listAt('s3.eu.corp.localhost'), []);
  await rejects(listAt('othercorp.localhost'), /answered 407/);
});

test('a loopback endpoint is reached without the proxy', async (t) => {
  const HTTP_PROXY = await serve(t, () => [407, '']);
  deepEqual(await listAll(await connect(t, { ...KEYS, HTTP_PROXY }, () => EMPTY)), []);
  process.env.NO_PROXY = 'storage.example.com';
  process.env.AWS_ENDPOINT_URL_S3 = process.env.AWS_ENDPOINT_URL?.replace('127.0.0.1', 'localhost');
  deepEqual(await listAll(await open()), []);
});

test('a loopback endpoint where nothing listens is tried through the proxy', async (t) => {
  let answer = EMPTY;
  let proxiedCount = 0;
  const HTTP_PROXY = await serve(t, () => {
    proxiedCount += 1;
    return answer;
  });
  const storage = createServer((_, response) => response.end(EMPTY[1]));
  await once(storage.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${(storage.address() as AddressInfo).port}`;
  useAwsEnvironment(t, url, { HOME: makeHome(t), ...KEYS, HTTP_PROXY });
  const local = await open();
  await listAll(local);
  storage.close().closeAllConnections();
  await rejects(listAll(local), StorageOutage);
  equal(proxiedCount, 0, 'the proxy gets no request for a storage that is restarting');

  const proxied = await open();
  deepEqual(await listAll(proxied), []);
  answer = [407, ''];
  await rejects(listAll(proxied), /answered 407/);
  answer = [403, errorXml('AccessDenied'), { 'x-amz-request-id': '1' }];
  await rejects(listAll(await open()), /403 AccessDenied/);
  for (const status of [200, 302, 403, 404, 407, 502]) {
    answer = [status, '<html></html>', { 'content-type': 'text/html' }];
    const listing = listAll(await open());
    await rejects(listing, StorageOutage);
    await rejects(
      listing,
      new RegExp(`ECONNREFUSED, and with the proxy settings: status ${status}`),
    );
  }
  answer = [404, 'no route'];
  await rejects(listAll(await open()), StorageOutage);
  proxiedCount = 0;
  process.env.NO_PROXY = '127.0.0.1';
  await rejects(listAll(await open()), /ECONNREFUSED/);
  equal(proxiedCount, 0, 'NO_PROXY exempts the endpoint');
});

test('a range is read whatever its status, and also from a whole object', async (t) => {
  const padding = '.'.repeat(9 * 1024 * 1024);
  const offset = padding.length;
  const range = (from: number) => ({ 'content-range': `bytes ${from}-${offset + 2}/*` });
  const answers: Answer[] = [
    [206, 'abc', range(offset)],
    [200, 'abc', range(offset)],
    [200, 'abc', { 'content-length': '3' }],
    [206, '..abc', range(offset - 2)],
    [200, `${padding}abc${padding}`],
  ];
  let answer = EMPTY;
  const store = new S3Store(await connect(t, KEYS, () => answer), { notify: () => undefined });
  for (answer of answers) equal(String(await store.read('x', offset, 3)), 'abc');
  answer = [200, 'short'];
  await rejects(store.read('x', offset, 3), { code: 'CORRUPTION' });
  answer = [206, 'bc', range(offset + 1)];
  await rejects(store.read('x', offset, 3), /another range/);
});

test('an outage at the first request is told from a mistake', async (t) => {
  const token = join(makeHome(t), 'token');
  writeFileSync(token, 'token');
  const role = { AWS_ROLE_ARN: 'arn:aws:iam::1:role/a', AWS_MAX_ATTEMPTS: '1' };
  const pod = { ...role, AWS_WEB_IDENTITY_TOKEN_FILE: token };
  const stsError = (code: string) => `<ErrorResponse>${errorXml(code)}</ErrorResponse>`;
  const cases: [name: string, env: object, answer: Answer, isOutage: boolean][] = [
    ['busy storage', KEYS, [503, ''], true],
    ['STS is down', pod, [502, 'Bad Gateway'], true],
    ['STS throttles', pod, [400, stsError('Throttling')], true],
    ['wrong keys', KEYS, [403, errorXml('InvalidAccessKeyId')], false],
    ['wrong role', pod, [403, stsError('AccessDenied')], false],
    ['no token', { ...role, AWS_WEB_IDENTITY_TOKEN_FILE: `${token}.absent` }, EMPTY, false],
    ['no credentials', {}, EMPTY, false],
  ];
  for (const [name, env, answer, isOutage] of cases) {
    await t.test(name, async (t) => {
      const client = await connect(t, env, () => answer);
      await rejects(listAll(client), (error) => error instanceof StorageOutage === isOutage);
    });
  }
});

test('credentials come from a pod, a container, SSO or a program', async (t) => {
  const expiry = new Date(Date.now() + 3_600_000);
  const issue = (id: string) => ({
    AccessKeyId: id,
    SecretAccessKey: 's',
    SessionToken: 't',
    Token: 't',
    Expiration: expiry.toISOString(),
  });
  const signers: unknown[] = [];
  const endpoint = await serve(t, ({ method, url, headers }) => {
    if (url === '/container') return [200, JSON.stringify(issue('container'))];
    if (headers['x-amz-sso_bearer_token'] === 'login') {
      const roleCredentials = {
        accessKeyId: 'sso',
        secretAccessKey: 's',
        sessionToken: 't',
        expiration: expiry.getTime(),
      };
      return [200, JSON.stringify({ roleCredentials })];
    }
    if (method === 'POST') {
      const wrap = (text: string, name: string) => `<${name}>${text}</${name}>`;
      const fields = Object.entries(issue('pod')).map(([name, text]) => wrap(text, name));
      const action = 'AssumeRoleWithWebIdentity';
      return [
        200,
        ['Credentials', `${action}Result`, `${action}Response`].reduce(wrap, fields.join('')),
      ];
    }
    signers.push(/Credential=(\w+)/.exec(headers.authorization ?? '')?.[1]);
    return EMPTY;
  });
  const HOME = makeHome(t);
  mkdirSync(join(HOME, '.aws/sso/cache'), { recursive: true });
  const login = JSON.stringify({ accessToken: 'login', expiresAt: expiry });
  writeFileSync(join(HOME, `.aws/sso/cache/${hash('sha1', 'work')}.json`), login);
  writeFileSync(join(HOME, 'token'), 'token');
  writeFileSync(join(HOME, 'keys'), JSON.stringify({ Version: 1, ...issue('program') }));
  const config = [
    `[sso-session work]\nsso_region = eu-west-1\nsso_start_url = ${endpoint}`,
    '[profile sso]\nsso_session = work\nsso_account_id = 1\nsso_role_name = backup',
    `[profile program]\ncredential_process = cat ${join(HOME, 'keys')}`,
    '[profile broken]\ncredential_process = false',
  ];
  writeFileSync(join(HOME, '.aws/config'), config.join('\n'));
  const container = { HOME, AWS_CONTAINER_CREDENTIALS_FULL_URI: `${endpoint}/container` };
  const sources = {
    container: {},
    pod: {
      AWS_WEB_IDENTITY_TOKEN_FILE: join(HOME, 'token'),
      AWS_ROLE_ARN: 'arn:aws:iam::1:role/a',
    },
    sso: { AWS_PROFILE: 'sso' },
    program: { AWS_DEFAULT_PROFILE: 'program' },
  };
  for (const [name, env] of Object.entries(sources)) {
    await t.test(name, async (t) => {
      useAwsEnvironment(t, endpoint, { ...container, ...env });
      await listAll(await open());
      deepEqual(signers.splice(0), [name]);
    });
  }
  await t.test('a source that fails is not replaced by another identity', async (t) => {
    useAwsEnvironment(t, endpoint, { ...container, AWS_PROFILE: 'broken' });
    await rejects(listAll(await open()), /no S3 credentials from the profile "broken"/);
    deepEqual(signers, []);
  });
});
