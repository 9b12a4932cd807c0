// Determines how to reach S3-compatible storage, by the rules of the AWS command line. Flags
// override the AWS_… variables, which override the profile in the shared files.

import { badOption } from '../../base/errors.ts';
import type { TlsPath } from '../../host/tls-files.ts';
import { type AwsProfile, type Environment, readAwsProfile } from './aws-profile.ts';
import { loadS3Credentials, type S3Credentials } from './s3-credentials.ts';

export interface S3Flags {
  readonly s3Endpoint?: string | undefined;
  readonly s3Region?: string | undefined;
  readonly s3Ca?: string | undefined;
  readonly s3Addressing?: string | undefined;
}

export interface S3Settings {
  readonly bucket: string;
  /** The common start of all keys: empty, or ending in a slash. */
  readonly prefix: string;
  /** The URL of the bucket. Its path ends in a slash. */
  readonly bucketUrl: URL;
  readonly region: string;
  /** The certificate authorities to trust instead of those of Node.js. */
  readonly ca: TlsPath | undefined;
  /** Reads the credentials again, because a file with temporary credentials may be renewed. */
  loadCredentials(): S3Credentials;
}

interface Sources {
  readonly env: Environment;
  readonly profile: AwsProfile;
}

const DEFAULT_REGION = 'us-east-1';
/** The domains of the regions outside amazonaws.com, by the first part of a region's name. */
const DOMAINS: Readonly<Record<string, string>> = { cn: 'amazonaws.com.cn', eusc: 'amazonaws.eu' };
/** S3 limits a key to 1,024 bytes. The remainder is for the names of files. */
const PREFIX_BYTES_MAX = 900;
/** Bucket names that can be the first label of a host name under a wildcard certificate. */
const HOST_LABEL = /^[a-z0-9][a-z0-9-]*$/;

/** Resolves `s3://bucket/prefix` without any request. Throws BAD_OPTION. */
export function resolveS3Settings(location: string, flags: S3Flags, env: Environment): S3Settings {
  const { bucket, prefix } = parseLocation(location);
  // Without the endpoint, a file that cannot be read might name another destination than AWS.
  const hasEndpoint = flags.s3Endpoint || env.AWS_ENDPOINT_URL_S3 || env.AWS_ENDPOINT_URL;
  const profile = readAwsProfile(env, {
    isOptional: Boolean(hasEndpoint && env.AWS_ACCESS_KEY_ID),
  });
  const { settings } = profile;
  const region =
    flags.s3Region ??
    (env.AWS_REGION || env.AWS_DEFAULT_REGION || settings.get('region') || DEFAULT_REGION);
  if (!/^[\w-]{1,64}$/.test(region)) {
    throw badOption(`"${region}" is not a region`, 'Give a name such as eu-west-1 to --s3-region.');
  }
  const endpoint = flags.s3Endpoint ?? findEndpoint({ env, profile });
  const bucketUrl =
    endpoint === undefined ? awsEndpoint(region, { env, profile }) : parseEndpoint(endpoint);
  const usualStyle = endpoint === undefined && HOST_LABEL.test(bucket) ? 'virtual' : 'path';
  const style =
    flags.s3Addressing ?? settings.get('s3.addressing_style') ?? settings.get('addressing_style');
  addBucket(bucketUrl, bucket, style, usualStyle);
  const ca = [
    { path: flags.s3Ca, from: '--s3-ca' },
    { path: env.AWS_CA_BUNDLE, from: 'AWS_CA_BUNDLE' },
    { path: settings.get('ca_bundle'), from: 'ca_bundle' },
  ].find((each): each is TlsPath => Boolean(each.path));
  return { bucket, prefix, bucketUrl, region, ca, loadCredentials: () => loadS3Credentials(env) };
}

/** As in the AWS command line, the prefix is taken literally and not percent-decoded. */
function parseLocation(location: string): { bucket: string; prefix: string } {
  const [bucket = '', ...segments] = location.slice('s3://'.length).replace(/\/+$/, '').split('/');
  if (!/^[a-z0-9][\w.-]{1,253}[a-z0-9]$/i.test(bucket)) {
    // The text is not quoted, because it may be `key:secret@host`.
    const fix =
      'Write s3://BUCKET/PREFIX. Give the address of the server with --s3-endpoint, and the ' +
      'credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.';
    throw badOption('s3:// is not followed by the name of a bucket', fix);
  }
  const prefix = segments.map((segment) => `${segment}/`).join('');
  if (segments.some((segment) => /^\.{0,2}$|\p{Cc}/u.test(segment))) {
    const why = `the prefix "${prefix}" has an empty segment, ".", ".." or a control character`;
    throw badOption(why, 'Servers disagree on what such a prefix means. Choose another.');
  }
  if (Buffer.byteLength(prefix) > PREFIX_BYTES_MAX) {
    throw badOption(`the prefix has more than ${PREFIX_BYTES_MAX} bytes`, 'Choose a shorter one.');
  }
  return { bucket, prefix };
}

/** Returns the endpoint that a variable or the profile names. */
function findEndpoint(sources: Sources): string | undefined {
  if (readSwitch('ignore_configured_endpoint_urls', sources)) return undefined;
  const { env, profile } = sources;
  const endpoint =
    env.AWS_ENDPOINT_URL_S3 ||
    env.AWS_ENDPOINT_URL ||
    profile.findServices().get('s3.endpoint_url') ||
    profile.settings.get('endpoint_url') ||
    // The endpoint plugin of the AWS command line reads these two settings.
    profile.settings.get('s3.endpoint_url') ||
    profile.settings.get('s3api.endpoint_url');
  if (endpoint !== undefined || profile.missingConfigFile === undefined) return endpoint;
  throw badOption(
    `AWS_CONFIG_FILE names ${profile.missingConfigFile}, which does not exist`,
    'Correct the path. To use AWS without a configuration file, unset the variable.',
  );
}

function awsEndpoint(region: string, sources: Sources): URL {
  const isFips = readSwitch('use_fips_endpoint', sources);
  const isDualStack =
    readSwitch('s3.use_dualstack_endpoint', sources) ||
    readSwitch('use_dualstack_endpoint', sources);
  const stack = isDualStack ? '.dualstack' : '';
  const domain = DOMAINS[region.replace(/-.*/, '')] ?? 'amazonaws.com';
  if (!readSwitch('s3.use_accelerate_endpoint', sources)) {
    return new URL(`https://s3${isFips ? '-fips' : ''}${stack}.${region}.${domain}`);
  }
  if (!isFips) return new URL(`https://s3-accelerate${stack}.${domain}`);
  throw badOption('AWS has no endpoint with both FIPS and acceleration', 'Turn one of them off.');
}

/** Reads a Boolean setting of the profile, or the variable AWS_… of the same name. */
function readSwitch(setting: string, { env, profile }: Sources): boolean {
  const variable = `AWS_${setting.toUpperCase()}`;
  const value = env[variable] || profile.settings.get(setting);
  if (value === undefined) return false;
  if (/^(true|false)$/i.test(value)) return value.toLowerCase() === 'true';
  const from = env[variable] ? variable : `${setting} in the profile "${profile.name}"`;
  throw badOption(`${from} cannot be "${value}"`, 'Write true or false.');
}

function parseEndpoint(text: string): URL {
  const url = /^https?:\/\//i.test(text) ? URL.parse(text) : null;
  if (url === null || `${url.username}${url.password}${url.search}${url.hash}` !== '') {
    const fix =
      'Set --s3-endpoint or AWS_ENDPOINT_URL to a URL like https://storage.example.com:9000.';
    throw badOption('the S3 endpoint must be an HTTP or HTTPS URL without login or query', fix);
  }
  if (!url.pathname.endsWith('/')) url.pathname += '/';
  return url;
}

function addBucket(url: URL, bucket: string, wanted: string | undefined, usual: string): void {
  const style = wanted === undefined || wanted === 'auto' ? usual : wanted;
  if (style === 'path') {
    if (/^s3-accelerate\.(dualstack\.)?amazonaws\./.test(url.hostname)) {
      const why = 'acceleration needs virtual addressing, and a bucket name without dots';
      throw badOption(why, 'Turn use_accelerate_endpoint off.');
    }
    url.pathname += `${bucket}/`;
    return;
  }
  if (style !== 'virtual') {
    const why = `--s3-addressing or addressing_style cannot be "${style}"`;
    throw badOption(why, 'Choose path or virtual.');
  }
  const host = `${bucket}.${url.hostname}`;
  url.hostname = host;
  if (url.hostname !== host) {
    throw badOption(`${host} is not a host name`, 'Use --s3-addressing path.');
  }
}
