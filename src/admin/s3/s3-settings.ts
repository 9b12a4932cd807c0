// Determines how to reach S3-compatible storage. Flags override the AWS_… variables, which override
// the profile in the shared files of the AWS command line.
//
// Credentials come only from variables and files. No metadata service is asked, and there is no
// flag for them, because other users of a machine can read a command line.

import { homedir } from 'node:os';
import { join } from 'node:path';
import { messageOf } from '../../base/errors.ts';
import { badOption } from '../../config/bad-option.ts';
import { readTextFile } from '../../config/text-file.ts';
import { errnoOf } from '../../host/node-disk-file.ts';
import type { TlsPath } from '../../host/tls-files.ts';

export interface S3Flags {
  readonly s3Endpoint?: string | undefined;
  readonly s3Region?: string | undefined;
  readonly s3Ca?: string | undefined;
  readonly s3Addressing?: string | undefined;
}

export interface S3Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken: string | undefined;
  /** Where the credentials were found, for error messages. */
  readonly source: string;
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

type Environment = Readonly<Record<string, string | undefined>>;

/** The settings of one profile. The first of several equal names counts. */
type Profile = ReadonlyMap<string, string>;

const DEFAULT_REGION = 'us-east-1';
/** S3 limits a key to 1,024 bytes. The remainder is for the names of files. */
const PREFIX_BYTES_MAX = 900;
/** Bucket names that can be the first label of a host name under a wildcard certificate. */
const HOST_LABEL = /^[a-z0-9][a-z0-9-]*$/;

/** Resolves `s3://bucket/prefix` without any request. Throws BAD_OPTION. */
export function resolveS3Settings(location: string, flags: S3Flags, env: Environment): S3Settings {
  const { bucket, prefix } = parseLocation(location);
  const profile = readProfile(env);
  const region =
    flags.s3Region ??
    (env.AWS_REGION || env.AWS_DEFAULT_REGION || profile.get('region') || DEFAULT_REGION);
  if (!/^[\w-]{1,64}$/.test(region)) {
    throw badOption(`"${region}" is not a region`, 'Give a name such as eu-west-1 to --s3-region.');
  }
  const endpoint =
    flags.s3Endpoint ??
    (env.AWS_ENDPOINT_URL_S3 || env.AWS_ENDPOINT_URL || profile.get('endpoint_url'));
  const bucketUrl = endpoint === undefined ? awsEndpoint(region) : parseEndpoint(endpoint);
  const usualStyle = endpoint === undefined && HOST_LABEL.test(bucket) ? 'virtual' : 'path';
  addBucket(bucketUrl, bucket, flags.s3Addressing ?? profile.get('addressing_style'), usualStyle);
  const ca = [
    { path: flags.s3Ca, from: '--s3-ca' },
    { path: env.AWS_CA_BUNDLE, from: 'AWS_CA_BUNDLE' },
    { path: profile.get('ca_bundle'), from: 'ca_bundle' },
  ].find((each): each is TlsPath => Boolean(each.path));
  return { bucket, prefix, bucketUrl, region, ca, loadCredentials: () => loadCredentials(env) };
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

function awsEndpoint(region: string): URL {
  return new URL(`https://s3.${region}.amazonaws.com${region.startsWith('cn-') ? '.cn' : ''}`);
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
    url.pathname += `${bucket}/`;
    return;
  }
  if (style !== 'virtual') {
    throw badOption(`--s3-addressing cannot be "${style}"`, 'Choose path or virtual.');
  }
  const host = `${bucket}.${url.hostname}`;
  url.hostname = host;
  if (url.hostname !== host) {
    throw badOption(`${host} is not a host name`, 'Use --s3-addressing path.');
  }
}

function loadCredentials(env: Environment): S3Credentials {
  const isInVariables = Boolean(env.AWS_ACCESS_KEY_ID || env.AWS_SECRET_ACCESS_KEY);
  const profile = isInVariables ? undefined : readProfile(env);
  const source = profile === undefined ? 'the environment' : `the profile "${profileName(env)}"`;
  const read = (variable: string) => {
    // A secret that was created with `echo` ends in a newline.
    const value = (profile ? profile.get(variable.toLowerCase()) : env[variable])?.trim();
    if (!value || /^[!-~]+$/.test(value)) return value || undefined;
    const why = `${variable} in ${source} contains a space or a character that is not ASCII`;
    throw badOption(why, 'Copy it again.');
  };
  const [accessKeyId, secretAccessKey] = [read('AWS_ACCESS_KEY_ID'), read('AWS_SECRET_ACCESS_KEY')];
  if (accessKeyId !== undefined && secretAccessKey !== undefined) {
    return { accessKeyId, secretAccessKey, sessionToken: read('AWS_SESSION_TOKEN'), source };
  }
  const missing = accessKeyId === undefined ? 'AWS_ACCESS_KEY_ID' : 'AWS_SECRET_ACCESS_KEY';
  const why = isInVariables
    ? `${missing} is not set`
    : `there are no S3 credentials in the environment or in ${source}`;
  const fix =
    'Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE. For a role ' +
    'or SSO, "aws configure export-credentials --format env" prints these variables.';
  throw badOption(why, fix);
}

function profileName(env: Environment): string {
  return env.AWS_PROFILE || 'default';
}

/** Reads the chosen profile from the credentials file and then from the configuration file. */
function readProfile(env: Environment): Profile {
  const name = profileName(env);
  const folder = join(env.HOME || homedir(), '.aws');
  const entries = [
    ...readSections(env.AWS_SHARED_CREDENTIALS_FILE || join(folder, 'credentials'), [name]),
    ...readSections(env.AWS_CONFIG_FILE || join(folder, 'config'), [name, `profile ${name}`]),
  ];
  return new Map(entries.reverse());
}

/** Returns the settings in the named sections of an INI file. A missing file has none. */
function readSections(path: string, sections: readonly string[]): [string, string][] {
  const entries: [string, string][] = [];
  let isChosen = false;
  for (const line of readIfPresent(path).split('\n')) {
    const [, section] = /^\s*\[([^\]]*)\]/.exec(line) ?? [];
    if (section !== undefined) isChosen = sections.includes(section.trim().replace(/\s+/, ' '));
    const [, name, value = ''] = /^\s*(\w+)\s*=(.*)/.exec(line) ?? [];
    const text = value.replace(/\s[#;].*/, '').trim();
    if (isChosen && name !== undefined && text !== '') entries.push([name.toLowerCase(), text]);
  }
  return entries;
}

function readIfPresent(path: string): string {
  try {
    return readTextFile(path).text;
  } catch (error) {
    const errno = errnoOf(error);
    if (errno === 'ENOENT' || errno === 'ENOTDIR') return '';
    // The error for a wrong encoding quotes a line, which may contain the secret.
    const why = errno === 'BAD_OPTION' ? 'it is not UTF-8 text' : messageOf(error);
    const fix = 'Correct the file, or set AWS_SHARED_CREDENTIALS_FILE or AWS_CONFIG_FILE.';
    throw badOption(`cannot read ${path}: ${why}`, fix);
  }
}
