// Determines how to reach S3-compatible storage, by the rules of the AWS command line. Flags
// override the AWS_… variables, which override the profile in the shared files.

import { badOption } from '../../../base/errors.ts';
import type { TlsPath } from '../../../base/host/network/tls-files.ts';
import { type AwsProfile, type Environment, loadAwsProfile } from './aws-profile.ts';
import { type CredentialSource, selectCredentials } from './s3-credentials.ts';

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
  /** The URL of the storage. Without it, the SDK chooses an endpoint of AWS. */
  readonly endpoint: URL | undefined;
  readonly addressing: Addressing;
  readonly region: string;
  /** The certificate authorities to trust instead of those of Node.js. */
  readonly ca: TlsPath | undefined;
  /** Reads the credentials again, because a file with temporary credentials may be renewed. */
  selectCredentials(): Promise<CredentialSource>;
}

/** The options from which the SDK builds the URL of the bucket. */
interface Addressing {
  readonly forcePathStyle: boolean;
  readonly useFipsEndpoint: boolean;
  readonly useDualstackEndpoint: boolean;
  readonly useAccelerateEndpoint: boolean;
}

interface Sources {
  readonly env: Environment;
  readonly profile: AwsProfile;
}

const DEFAULT_REGION = 'us-east-1';
/** S3 limits a key to 1,024 bytes. The remainder is for the names of files. */
const PREFIX_BYTES_MAX = 900;

/** Resolves `s3://bucket/prefix` without any request. Rejects with BAD_OPTION. */
export async function resolveS3Settings(
  location: string,
  flags: S3Flags,
  env: Environment,
): Promise<S3Settings> {
  const { bucket, prefix } = parseLocation(location);
  // Without the endpoint, a file that cannot be read might name another destination than AWS.
  const hasEndpoint = flags.s3Endpoint || env.AWS_ENDPOINT_URL_S3 || env.AWS_ENDPOINT_URL;
  const profile = loadAwsProfile(env, {
    isOptional: Boolean(hasEndpoint && env.AWS_ACCESS_KEY_ID),
  });
  const { settings } = profile;
  const region =
    flags.s3Region ??
    (env.AWS_REGION || env.AWS_DEFAULT_REGION || settings.get('region') || DEFAULT_REGION);
  if (!/^[\w-]{1,64}$/.test(region)) {
    throw badOption(`"${region}" is not a region`, 'Give a name such as eu-west-1 to --s3-region.');
  }
  const named = flags.s3Endpoint ?? findEndpoint({ env, profile });
  const endpoint = named === undefined ? undefined : parseEndpoint(named);
  const style =
    flags.s3Addressing ?? settings.get('s3.addressing_style') ?? settings.get('addressing_style');
  const addressing = chooseAddressing(endpoint, style ?? 'auto', { env, profile });
  const ca = [
    { path: flags.s3Ca, from: '--s3-ca' },
    { path: env.AWS_CA_BUNDLE, from: 'AWS_CA_BUNDLE' },
    { path: settings.get('ca_bundle'), from: 'ca_bundle' },
  ].find((each): each is TlsPath => Boolean(each.path));
  return {
    bucket,
    prefix,
    endpoint,
    addressing,
    region,
    ca,
    selectCredentials: () => selectCredentials(env),
  };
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

function chooseAddressing(endpoint: URL | undefined, style: string, sources: Sources): Addressing {
  if (!['auto', 'path', 'virtual'].includes(style)) {
    const why = `--s3-addressing or addressing_style cannot be "${style}"`;
    throw badOption(why, 'Choose path or virtual.');
  }
  if (style === 'virtual' && endpoint && !URL.canParse(`http://bucket.${endpoint.hostname}`)) {
    throw badOption(`${endpoint.hostname} is not a host name`, 'Use --s3-addressing path.');
  }
  // These settings choose among the endpoints of AWS. The SDK rejects them for other storage.
  const isOn = (setting: string) => endpoint === undefined && readSwitch(setting, sources);
  const addressing = {
    forcePathStyle: style === 'auto' ? endpoint !== undefined : style === 'path',
    useFipsEndpoint: isOn('use_fips_endpoint'),
    useDualstackEndpoint: isOn('s3.use_dualstack_endpoint') || isOn('use_dualstack_endpoint'),
    useAccelerateEndpoint: isOn('s3.use_accelerate_endpoint'),
  };
  if (addressing.useAccelerateEndpoint && (addressing.useFipsEndpoint || style === 'path')) {
    const why = 'acceleration works neither with FIPS nor with path addressing';
    throw badOption(why, 'Turn use_accelerate_endpoint off.');
  }
  return addressing;
}

/** Names the storage in a message. */
export function describeServer({ endpoint, region }: S3Settings): string {
  return endpoint?.origin ?? `AWS (${region})`;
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
  return url;
}
