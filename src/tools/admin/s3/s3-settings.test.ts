// Tests which endpoint and which credentials the variables and the shared files select. No request
// is sent.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { NodeHttpHandler } from '@smithy/node-http-handler';
import * as fc from 'fast-check';
import { mutants } from '../../../../test/support/inputs/test-fuzz.ts';
import { type Environment, parseSections } from './aws-profile.ts';
import { resolveS3Settings, type S3Flags, type S3Settings } from './s3-settings.ts';

const KEYS = { AWS_ACCESS_KEY_ID: 'AKID', AWS_SECRET_ACCESS_KEY: 'SECRET\n' };
const AT_AWS = undefined;
const CONFIG = `[default]
endpoint_url = http://default.test
[profile p]
sqs =
  endpoint_url = http://sqs.test
endpoint_url = http://profile.test
services = local
[services local]
sqs =
  endpoint_url = http://sqs.test
s3 =
  # A comment does not end the indented settings.

  endpoint_url = http://services.test
`;

function makeHome(t: TestContext): string {
  const home = mkdtempSync(join(tmpdir(), 'kvorum-aws-'));
  t.after(() => rmSync(home, { recursive: true }));
  mkdirSync(join(home, '.aws'));
  return home;
}

interface Setup {
  readonly config?: string | Buffer;
  readonly credentials?: string;
  readonly env?: Environment;
  readonly flags?: S3Flags;
}

function makeResolver(t: TestContext) {
  const HOME = makeHome(t);
  const resolve = ({ config = '', credentials = '', env, flags = {} }: Setup) => {
    writeFileSync(join(HOME, '.aws/config'), config);
    writeFileSync(join(HOME, '.aws/credentials'), credentials);
    return resolveS3Settings('s3://shop', flags, { HOME, ...env });
  };
  const hostOf = async (config: string | Buffer, env: Environment = {}, flags: S3Flags = {}) => {
    return (await resolve({ config, env, flags })).endpoint?.host;
  };
  return { resolve, hostOf };
}

/** Returns the access keys that a variable or a file contains. */
async function keysOf(settings: Promise<S3Settings>) {
  const source = await (await settings).selectCredentials();
  return await source.createProvider(new NodeHttpHandler())();
}

test('the bucket is addressed by host at AWS, and by path at other endpoints', async (t) => {
  const env = { HOME: makeHome(t), AWS_REGION: 'eu-west-1' };
  const usesPath = async (location: string, flags: S3Flags = {}) => {
    return (await resolveS3Settings(location, flags, env)).addressing.forcePathStyle;
  };
  equal(await usesPath('s3://shop/a/'), false);
  equal(await usesPath('s3://shop/a/', { s3Addressing: 'path' }), true);
  const s3Endpoint = 'http://example.com:9000/s3';
  equal(await usesPath('s3://shop', { s3Endpoint }), true);
  const s3Addressing = 'virtual';
  equal(await usesPath('s3://shop', { s3Endpoint, s3Addressing }), false);
  await rejects(
    usesPath('s3://shop', { s3Endpoint: 'http://127.0.0.1', s3Addressing }),
    /host name/,
  );
  const isDiscreet = ({ message }: Error) => !message.includes('SECRET');
  await rejects(usesPath('s3://shop', { s3Endpoint: 'http://a:SECRET@example.com' }), isDiscreet);
  for (const wrong of ['s3://', 's3://a:SECRET@shop/a', 's3://shop/a/../b', 's3://shop//a']) {
    await rejects(usesPath(wrong), isDiscreet);
  }
});

test('variables override the profile, which is read from both files', async (t) => {
  const env = { HOME: makeHome(t), AWS_PROFILE: 'a.b' };
  const keys = 'aws_access_key_id = ID\r\naws_secret_access_key=a/b+= # old';
  writeFileSync(join(env.HOME, '.aws/credentials'), `[default]\nregion=x\n[a.b]\n${keys}`);
  writeFileSync(join(env.HOME, '.aws/config'), '[profile a.b]\nregion = eu-north-1\n');
  const resolve = (more = {}) => resolveS3Settings('s3://shop', {}, { ...env, ...more });
  equal((await resolve()).region, 'eu-north-1');
  equal((await keysOf(resolve())).secretAccessKey, 'a/b+=');
  equal((await keysOf(resolve(KEYS))).secretAccessKey, 'SECRET');
  await rejects(keysOf(resolve({ AWS_ACCESS_KEY_ID: 'A' })), /AWS_SECRET_ACCESS_KEY is not set/);
});

test('the endpoint comes from the flag, the variables, the services or the profile', async (t) => {
  const { hostOf } = makeResolver(t);
  const p = { AWS_PROFILE: 'p' };
  const general = { ...p, AWS_ENDPOINT_URL: 'http://general.test' };
  const specific = { ...general, AWS_ENDPOINT_URL_S3: 'http://specific.test' };
  const flags = { s3Endpoint: 'http://flag.test' };
  equal(await hostOf(CONFIG, specific, flags), 'flag.test');
  equal(await hostOf(CONFIG, specific), 'specific.test');
  equal(await hostOf(CONFIG, general), 'general.test');
  equal(await hostOf(CONFIG, p), 'services.test');
  equal(await hostOf(CONFIG.replace('s3 =', 'sns ='), p), 'profile.test');
  equal(await hostOf(CONFIG), 'default.test');
  equal(await hostOf(CONFIG, { AWS_DEFAULT_PROFILE: 'p' }), 'services.test');
  equal(await hostOf(CONFIG, { AWS_DEFAULT_PROFILE: 'p', AWS_PROFILE: 'default' }), 'default.test');
  equal(await hostOf('[default]\nsqs =\n endpoint_url = http://sqs.test'), AT_AWS);
  equal(await hostOf('[default]\ns3 =\n endpoint_url = http://plugin.test'), 'plugin.test');
  equal(await hostOf(CONFIG.replace('[default]', '[profile default]')), 'default.test');

  const ignoring = { ...specific, AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: 'True' };
  equal(await hostOf(CONFIG, ignoring), AT_AWS);
  equal(await hostOf(CONFIG, ignoring, flags), 'flag.test');
  const config = CONFIG.replace('services =', 'ignore_configured_endpoint_urls = true\n$&');
  equal(await hostOf(config, specific), AT_AWS);
  equal(
    await hostOf(config, { ...p, AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: 'false' }),
    'services.test',
  );
});

test('FIPS, dual-stack and acceleration choose among the endpoints of AWS', async (t) => {
  const { hostOf, resolve } = makeResolver(t);
  const optionsOf = async (config: string, env: Environment = {}) => {
    const { addressing } = await resolve({ config, env });
    return Object.entries(addressing)
      .flatMap(([name, isOn]) => (isOn ? [name] : []))
      .join();
  };
  const fips = { AWS_USE_FIPS_ENDPOINT: 'true' };
  const dualStack = { AWS_USE_DUALSTACK_ENDPOINT: 'true' };
  const accelerated = '[default]\ns3 =\n use_accelerate_endpoint = true\n';
  equal(await optionsOf('[default]\nuse_fips_endpoint = true'), 'useFipsEndpoint');
  equal(await optionsOf('', { ...fips, ...dualStack }), 'useFipsEndpoint,useDualstackEndpoint');
  equal(await optionsOf(accelerated.replace('accelerate', 'dualstack')), 'useDualstackEndpoint');
  equal(await optionsOf(accelerated), 'useAccelerateEndpoint');
  equal(await optionsOf(CONFIG, { ...fips, ...dualStack }), 'forcePathStyle');
  await rejects(hostOf(accelerated, fips), /neither with FIPS/);
  await rejects(hostOf(`${accelerated} addressing_style = path`), /nor with path addressing/);
  await rejects(hostOf('', { AWS_USE_FIPS_ENDPOINT: '1' }), /AWS_USE_FIPS_ENDPOINT cannot be "1"/);
});

test('the files may have any usual encoding and spelling', async (t) => {
  const { hostOf } = makeResolver(t);
  const windows = `\uFEFF${CONFIG.replaceAll('\n', '\r\n')}`;
  const spellings = [
    windows,
    CONFIG.replace('services = local', 'Services = local'),
    Buffer.from(windows, 'utf16le'),
    CONFIG.replaceAll(/^/gm, '\t'),
    CONFIG.replace('services = local', 'Services: local ; a comment'),
    CONFIG.replace('[profile p]', '[profile  "p"] # a comment'),
    CONFIG.replace('[profile p]', '[p]'),
    CONFIG.replace('services = local', 'credential_process = get\n  --keys\n$&'),
    `[DEFAULT]\nservices = local\n${CONFIG.replace('services = local', '')}`,
  ];
  for (const config of spellings)
    equal(await hostOf(config, { AWS_PROFILE: 'p' }), 'services.test');
  for (const AWS_CONFIG_FILE of ['~/.aws/config', '$HOME/.aws/config']) {
    equal(await hostOf(CONFIG, { AWS_CONFIG_FILE }), 'default.test');
  }
});

test('keys may have any spelling, but the SDK gets no profile that it would misread', async (t) => {
  const { resolve } = makeResolver(t);
  const credentials = '[my shop]\nAWS_ACCESS_KEY_ID: a\nAWS_SECRET_ACCESS_KEY: b';
  equal((await keysOf(resolve({ credentials, env: { AWS_PROFILE: 'my shop' } }))).accessKeyId, 'a');
  const misread = [
    '[default]\ncredential_process = get\n  --other-account',
    '[default]\ncredential_process = get\n  --account=other',
    '[default]\ncredential_process = env\n  ACCOUNT=other get',
    '[DEFAULT]\nsso_role_name = x\n[default]',
    '[default]\nrole_arn = x\nsource_profile = my shop',
  ];
  for (const config of misread) {
    await rejects((await resolve({ config, credentials })).selectCredentials(), /SDK.*cannot read/);
  }
});

test('a mistake in the configuration never selects the default endpoint', async (t) => {
  const { hostOf } = makeResolver(t);
  const mistakes: readonly (readonly [config: string, env: Environment, reason: RegExp])[] = [
    [CONFIG, { AWS_PROFILE: 'q' }, /AWS_PROFILE names the profile "q", which does not exist/],
    [CONFIG, { AWS_PROFILE: '', AWS_DEFAULT_PROFILE: 'q' }, /AWS_DEFAULT_PROFILE names/],
    [CONFIG, { AWS_PROFILE: '', AWS_CONFIG_FILE: '~/absent' }, /absent, which does not exist/],
    [CONFIG, { AWS_CONFIG_FILE: '~/.aws' }, /cannot read .*EISDIR/],
    [CONFIG.replace('= local', '= locl'), {}, /\[services locl\], which is missing/],
    [CONFIG.replaceAll('  endpoint_url = http://se', 'endpoint_url = http://se'), {}, /indented/],
    [CONFIG.replace('services = local', 'services local'), {}, /line 7 is neither/],
    [CONFIG.replace('[services local]', '[services local'), {}, /line 8 is neither/],
    [CONFIG.replace('services =', 'endpoint_url = x\n$&'), {}, /line 7 repeats a setting/],
    [`${CONFIG}[profile p]`, {}, /line 15 repeats a section/],
    [`endpoint_url = x\n${CONFIG}`, {}, /line 1 comes before/],
  ];
  for (const [config, env, reason] of mistakes) {
    await rejects(hostOf(config, { ...KEYS, AWS_PROFILE: 'p', ...env }), reason);
  }
  equal(await hostOf('[profile empty]', { AWS_PROFILE: 'empty' }), AT_AWS);
});

test('access keys never replace the role, SSO or program that a profile selects', async (t) => {
  const { resolve } = makeResolver(t);
  const keys = (id: string) => `[default]\naws_access_key_id=${id}\naws_secret_access_key=s\n`;
  const [config, credentials] = [keys('config'), keys('credentials')];
  const idOf = async (setup: Setup) => (await keysOf(resolve(setup))).accessKeyId;
  for (const setting of ['role_arn', 'web_identity_token_file', 'sso_role_name']) {
    const setup = { config: `${config}${setting} = x`, credentials };
    await rejects(idOf(setup), new RegExp(`has both ${setting} and access keys`));
    equal(await idOf({ ...setup, env: KEYS }), 'AKID');
  }
  for (const setting of ['credential_process', 'login_session']) {
    await rejects(idOf({ config: `${config}${setting} = x` }), new RegExp(`has both ${setting}`));
    equal(await idOf({ config: `${config}${setting} = x`, credentials }), 'credentials');
  }
  equal(await idOf({ config }), 'config');
  const sourceOf = async (setup: Setup) => (await (await resolve(setup)).selectCredentials()).name;
  const env = { AWS_WEB_IDENTITY_TOKEN_FILE: 'x' };
  equal(await sourceOf({ credentials, env }), 'AWS_WEB_IDENTITY_TOKEN_FILE');
  equal(await sourceOf({}), 'the role of this container or instance');
});

test('the parts of the credentials come from one file', async (t) => {
  const { resolve } = makeResolver(t);
  const half = '[default]\naws_access_key_id = a\n';
  const whole = `${half}aws_secret_access_key = b\n`;
  const config = `${whole}aws_session_token = other`;
  await rejects(keysOf(resolve({ config, credentials: half })), /SECRET_ACCESS_KEY is not set/);
  const tokens = await Array.fromAsync(
    [whole, `${whole}aws_security_token = own`],
    async (credentials) => {
      return (await keysOf(resolve({ config, credentials }))).sessionToken;
    },
  );
  deepEqual(tokens, [undefined, 'own']);
});

test('any file is parsed, or rejected without quoting it', async () => {
  const property = fc.property(mutants([Buffer.from(CONFIG)]), (bytes) => {
    try {
      parseSections(Buffer.from(bytes).toString());
    } catch (error) {
      ok(error instanceof SyntaxError && /^line \d+ (repeats|comes|is)/.test(error.message));
    }
  });
  await fc.assert(property);
});

test('an inaccessible home directory is ignored only if keys and endpoint are given', async (t) => {
  const HOME = makeHome(t);
  const resolve = (env: Environment) => resolveS3Settings('s3://shop', {}, { HOME, ...env });
  const given = { ...KEYS, AWS_ENDPOINT_URL: 'http://given.test' };
  // Permissions do not apply to root.
  const isRoot = process.geteuid?.() === 0;
  chmodSync(HOME, 0);
  if (isRoot) process.seteuid?.('nobody');
  try {
    equal((await resolve(given)).endpoint?.host, 'given.test');
    equal((await keysOf(resolve(given))).accessKeyId, 'AKID');
    const asked = [{ AWS_PROFILE: 'p' }, { AWS_CONFIG_FILE: '~/config' }, { AWS_ENDPOINT_URL: '' }];
    for (const env of asked) await rejects(resolve({ ...given, ...env }), /cannot read/);
  } finally {
    if (isRoot) process.seteuid?.(0);
    chmodSync(HOME, 0o700);
  }
});
