// Tests which endpoint and which credentials the variables and the shared files select. No request
// is sent.

import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import fc from 'fast-check';
import { mutants } from '../../../test/support/inputs/test-fuzz.ts';
import { type Environment, parseSections } from './aws-profile.ts';
import { resolveS3Settings, type S3Flags } from './s3-settings.ts';

const KEYS = { AWS_ACCESS_KEY_ID: 'AKID', AWS_SECRET_ACCESS_KEY: 'SECRET\n' };
const AT_AWS = 'shop.s3.us-east-1.amazonaws.com';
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
  const hostOf = (config: string | Buffer, env: Environment = {}, flags: S3Flags = {}) => {
    return resolve({ config, env, flags }).bucketUrl.host;
  };
  return { resolve, hostOf };
}

test('the bucket is addressed by host at AWS, and by path at other endpoints', (t) => {
  const env = { HOME: makeHome(t), AWS_REGION: 'eu-west-1' };
  const urlOf = (location: string, flags: S3Flags = {}) => {
    return resolveS3Settings(location, flags, env).bucketUrl.href;
  };
  equal(urlOf('s3://shop/a/'), 'https://shop.s3.eu-west-1.amazonaws.com/');
  equal(urlOf('s3://sh.op'), 'https://s3.eu-west-1.amazonaws.com/sh.op/');
  const s3Endpoint = 'http://example.com:9000/s3';
  equal(urlOf('s3://shop', { s3Endpoint }), 'http://example.com:9000/s3/shop/');
  const s3Addressing = 'virtual';
  equal(urlOf('s3://shop', { s3Endpoint, s3Addressing }), 'http://shop.example.com:9000/s3/');
  throws(() => urlOf('s3://shop', { s3Endpoint: 'http://127.0.0.1', s3Addressing }), /host name/);
  const isDiscreet = ({ message }: Error) => !message.includes('SECRET');
  throws(() => urlOf('s3://shop', { s3Endpoint: 'http://a:SECRET@example.com' }), isDiscreet);
  for (const wrong of ['s3://', 's3://a:SECRET@shop/a', 's3://shop/a/../b', 's3://shop//a']) {
    throws(() => urlOf(wrong), isDiscreet);
  }
});

test('variables override the profile, which is read from both files', (t) => {
  const env = { HOME: makeHome(t), AWS_PROFILE: 'a.b' };
  const keys = 'aws_access_key_id = ID\r\naws_secret_access_key=a/b+= # old';
  writeFileSync(join(env.HOME, '.aws/credentials'), `[default]\nregion=x\n[a.b]\n${keys}`);
  writeFileSync(join(env.HOME, '.aws/config'), '[profile a.b]\nregion = eu-north-1\n');
  const resolve = (more = {}) => resolveS3Settings('s3://shop', {}, { ...env, ...more });
  equal(resolve().region, 'eu-north-1');
  equal(resolve().loadCredentials().secretAccessKey, 'a/b+=');
  equal(resolve(KEYS).loadCredentials().secretAccessKey, 'SECRET');
  throws(resolve({ AWS_ACCESS_KEY_ID: 'A' }).loadCredentials, /AWS_SECRET_ACCESS_KEY is not set/);
});

test('the endpoint comes from the flag, the variables, the services or the profile', (t) => {
  const { hostOf } = makeResolver(t);
  const p = { AWS_PROFILE: 'p' };
  const general = { ...p, AWS_ENDPOINT_URL: 'http://general.test' };
  const specific = { ...general, AWS_ENDPOINT_URL_S3: 'http://specific.test' };
  const flags = { s3Endpoint: 'http://flag.test' };
  equal(hostOf(CONFIG, specific, flags), 'flag.test');
  equal(hostOf(CONFIG, specific), 'specific.test');
  equal(hostOf(CONFIG, general), 'general.test');
  equal(hostOf(CONFIG, p), 'services.test');
  equal(hostOf(CONFIG.replace('s3 =', 'sns ='), p), 'profile.test');
  equal(hostOf(CONFIG), 'default.test');
  equal(hostOf(CONFIG, { AWS_DEFAULT_PROFILE: 'p' }), 'services.test');
  equal(hostOf(CONFIG, { AWS_DEFAULT_PROFILE: 'p', AWS_PROFILE: 'default' }), 'default.test');
  equal(hostOf('[default]\nsqs =\n endpoint_url = http://sqs.test'), AT_AWS);
  equal(hostOf('[default]\ns3 =\n endpoint_url = http://plugin.test'), 'plugin.test');
  equal(hostOf(`${CONFIG}[profile default]\ns3 =\n addressing_style = path`), AT_AWS.slice(5));

  const ignoring = { ...specific, AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: 'True' };
  equal(hostOf(CONFIG, ignoring), AT_AWS);
  equal(hostOf(CONFIG, ignoring, flags), 'flag.test');
  const config = CONFIG.replace('services =', 'ignore_configured_endpoint_urls = true\n$&');
  equal(hostOf(config, specific), AT_AWS);
  equal(hostOf(config, { ...p, AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: 'false' }), 'services.test');
});

test('FIPS, dual-stack and acceleration choose among the endpoints of AWS', (t) => {
  const { hostOf } = makeResolver(t);
  const fips = { AWS_USE_FIPS_ENDPOINT: 'true' };
  const dualStack = { AWS_USE_DUALSTACK_ENDPOINT: 'true' };
  const accelerated = '[default]\ns3 =\n use_accelerate_endpoint = true\n';
  equal(hostOf('[default]\nuse_fips_endpoint = true'), 'shop.s3-fips.us-east-1.amazonaws.com');
  equal(hostOf('', { ...fips, ...dualStack }), 'shop.s3-fips.dualstack.us-east-1.amazonaws.com');
  const nested = accelerated.replace('accelerate', 'dualstack');
  equal(hostOf(nested), 'shop.s3.dualstack.us-east-1.amazonaws.com');
  equal(hostOf(accelerated, dualStack), 'shop.s3-accelerate.dualstack.amazonaws.com');
  equal(hostOf('', { AWS_REGION: 'cn-north-1' }), 'shop.s3.cn-north-1.amazonaws.com.cn');
  equal(hostOf(CONFIG, { ...fips, ...dualStack }), 'default.test');
  throws(() => hostOf(accelerated, fips), /both FIPS and acceleration/);
  throws(() => hostOf(`${accelerated} addressing_style = path`), /needs virtual addressing/);
  throws(() => hostOf('', { AWS_USE_FIPS_ENDPOINT: '1' }), /AWS_USE_FIPS_ENDPOINT cannot be "1"/);
});

test('the files may have any usual encoding and spelling', (t) => {
  const { hostOf } = makeResolver(t);
  const windows = `\uFEFF${CONFIG.replaceAll('\n', '\r\n')}`;
  const spellings = [
    windows,
    Buffer.from(windows, 'utf16le'),
    CONFIG.replaceAll(/^/gm, '\t'),
    CONFIG.replace('services = local', 'Services: local ; a comment'),
    CONFIG.replace('[profile p]', '[profile  "p"] # a comment'),
    CONFIG.replace('[profile p]', '[p]'),
    CONFIG.replace('services = local', 'credential_process = get\n  --keys\n$&'),
    `[DEFAULT]\nservices = local\n${CONFIG.replace('services = local', '')}`,
  ];
  for (const config of spellings) equal(hostOf(config, { AWS_PROFILE: 'p' }), 'services.test');
  for (const AWS_CONFIG_FILE of ['~/.aws/config', '$HOME/.aws/config']) {
    equal(hostOf(CONFIG, { AWS_CONFIG_FILE }), 'default.test');
  }
});

test('a mistake in the configuration never selects the default endpoint', (t) => {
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
    throws(() => hostOf(config, { ...KEYS, AWS_PROFILE: 'p', ...env }), reason);
  }
  equal(hostOf('[profile empty]', { AWS_PROFILE: 'empty' }), AT_AWS);
});

test('access keys never replace the role, SSO or program that a profile selects', (t) => {
  const { resolve } = makeResolver(t);
  const keys = (id: string) => `[default]\naws_access_key_id=${id}\naws_secret_access_key=s\n`;
  const [config, credentials] = [keys('config'), keys('credentials')];
  const idOf = (setup: Setup) => resolve(setup).loadCredentials().accessKeyId;
  for (const setting of ['role_arn', 'web_identity_token_file', 'sso_role_name']) {
    const setup = { config: `${config}${setting} = x`, credentials };
    throws(() => idOf(setup), new RegExp(`${setting} in the profile "default" selects`));
    equal(idOf({ ...setup, env: KEYS }), 'AKID');
  }
  for (const setting of ['credential_process', 'login_session']) {
    throws(() => idOf({ config: `${config}${setting} = x` }), new RegExp(`${setting} in`));
    equal(idOf({ config: `${config}${setting} = x`, credentials }), 'credentials');
  }
  throws(() => idOf({ credentials, env: { AWS_WEB_IDENTITY_TOKEN_FILE: 'x' } }), /WEB_IDENTITY/);
  equal(idOf({ config }), 'config');
  throws(() => idOf({}), /no S3 credentials .* profile "default"/);
});

test('the parts of the credentials come from one file', (t) => {
  const { resolve } = makeResolver(t);
  const half = '[default]\naws_access_key_id = a\n';
  const whole = `${half}aws_secret_access_key = b\n`;
  const config = `${whole}aws_session_token = other`;
  throws(resolve({ config, credentials: half }).loadCredentials, /SECRET_ACCESS_KEY is not set/);
  const tokens = [whole, `${whole}aws_security_token = own`].map((credentials) => {
    return resolve({ config, credentials }).loadCredentials().sessionToken;
  });
  deepEqual(tokens, [undefined, 'own']);
});

test('any file is parsed, or rejected without quoting it', () => {
  const property = fc.property(mutants([Buffer.from(CONFIG)]), (bytes) => {
    try {
      parseSections(Buffer.from(bytes).toString());
    } catch (error) {
      ok(
        error instanceof SyntaxError && /^line \d+ (repeats|comes|is neither)/.test(error.message),
      );
    }
  });
  fc.assert(property);
});

test('a home directory without access is ignored only if keys and endpoint are given', (t) => {
  const HOME = makeHome(t);
  const resolve = (env: Environment) => resolveS3Settings('s3://shop', {}, { HOME, ...env });
  const given = { ...KEYS, AWS_ENDPOINT_URL: 'http://given.test' };
  // Permissions do not apply to root.
  const isRoot = process.geteuid?.() === 0;
  chmodSync(HOME, 0);
  if (isRoot) process.seteuid?.('nobody');
  try {
    equal(resolve(given).bucketUrl.host, 'given.test');
    equal(resolve(given).loadCredentials().accessKeyId, 'AKID');
    const asked = [{ AWS_PROFILE: 'p' }, { AWS_CONFIG_FILE: '~/config' }, { AWS_ENDPOINT_URL: '' }];
    for (const env of asked) throws(() => resolve({ ...given, ...env }), /cannot read/);
  } finally {
    if (isRoot) process.seteuid?.(0);
    chmodSync(HOME, 0o700);
  }
});
