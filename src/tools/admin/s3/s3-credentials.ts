// Selects the source of the credentials for S3, in the order of the AWS command line. The AWS SDK
// obtains and renews those of roles, SSO and programs.
//
// The SDK's default chain goes on to the next source when a source fails, and so to another
// identity. It is therefore used only if nothing is configured, for the role of the container or
// the instance. There is no flag for credentials, because other users can read a command line.

import { fromIni } from '@aws-sdk/credential-provider-ini';
import { defaultProvider } from '@aws-sdk/credential-provider-node';
import { fromTokenFile } from '@aws-sdk/credential-provider-web-identity';
import type { NodeHttpHandler } from '@smithy/node-http-handler';
import { badOption } from '../../../base/errors.ts';
import { errnoOf } from '../../../base/host/disk/node-disk-file.ts';
import { type Environment, loadAwsProfile, type Section } from './aws-profile.ts';
import { isBusyStatus } from './storage-outage.ts';

export interface S3Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string;
}

/** A failing program, or a silent metadata service, may be either an outage or a mistake. */
export type CredentialFailure = 'outage' | 'mistake' | 'unknown';

export interface CredentialSource {
  /** Where the credentials come from, for error messages. */
  readonly name: string;
  /** The meaning of a failure without details, which the SDK's default chain discards. */
  readonly usualFailure?: CredentialFailure;
  /** Requests to STS and SSO go through `requestHandler`, which knows the proxy. */
  createProvider(requestHandler: NodeHttpHandler): () => Promise<S3Credentials>;
}

/** Settings that select other credentials than the keys in either file. */
const BEFORE_CREDENTIALS_FILE = [
  'role_arn',
  'web_identity_token_file',
  'sso_account_id',
  'sso_role_name',
];
/** Settings that select other credentials than the keys in the configuration file. */
const BEFORE_CONFIG_FILE = ['login_session', 'credential_process'];

/** STS reports some passing failures with status 400. */
const PASSING_ERRORS = /^(Throttling|IDPCommunicationError|TimeoutError)/;
const NETWORK_ERRORS = /^E(CONN|HOST|NET|AI_AGAIN|NOTFOUND|PIPE|TIMEDOUT)/;

export const CREDENTIALS_FIX =
  'Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, choose a profile with AWS_PROFILE, or give ' +
  'the pod or instance a role. "aws sts get-caller-identity" tests the same credentials.';

/** Sends no request. Rejects with BAD_OPTION. */
export async function selectCredentials(env: Environment): Promise<CredentialSource> {
  const fromVariables = readKeys((variable) => env[variable], 'the environment');
  if (fromVariables !== undefined) return fromVariables;
  const { name, files, settings, inCredentialsFile, inConfigFile, checkSdkAgrees } =
    loadAwsProfile(env);
  const source = `the profile "${name}"`;
  const useSdk = (description: string, create: typeof fromIni): CredentialSource => ({
    name: description,
    createProvider: (requestHandler) =>
      create({ ...files, profile: name, clientConfig: { requestHandler } }),
  });
  const useProfile = () => checkSdkAgrees().then(() => useSdk(source, fromIni));
  const readFile = (section: Section, overriding: readonly string[]) => {
    const setting = overriding.find((each) => settings.has(each));
    if (setting === undefined) return readKeys((key) => section.get(key.toLowerCase()), source);
    if (!settings.has('aws_access_key_id')) return useProfile();
    // The SDK would take the keys, and the AWS command line the other identity.
    throw badOption(`${source} has both ${setting} and access keys`, 'Remove one of them.');
  };
  const hasRoleSource = settings.has('source_profile') !== settings.has('credential_source');
  if (settings.has('role_arn') && hasRoleSource) return useProfile();
  if (env.AWS_WEB_IDENTITY_TOKEN_FILE) return useSdk('AWS_WEB_IDENTITY_TOKEN_FILE', fromTokenFile);
  return (
    readFile(inCredentialsFile, BEFORE_CREDENTIALS_FILE) ??
    readFile(inConfigFile, BEFORE_CONFIG_FILE) ?? {
      ...useSdk('the role of this container or instance', defaultProvider),
      usualFailure: classifyRoleFailure(env),
    }
  );
}

function classifyRoleFailure(env: Environment): CredentialFailure {
  if (env.AWS_CONTAINER_CREDENTIALS_FULL_URI || env.AWS_CONTAINER_CREDENTIALS_RELATIVE_URI) {
    return 'outage';
  }
  return (env.AWS_EC2_METADATA_DISABLED || 'false') === 'false' ? 'unknown' : 'mistake';
}

export function classifyFailure(error: unknown, source: CredentialSource): CredentialFailure {
  const { $metadata, name } = error as Error & { $metadata?: { httpStatusCode?: number } };
  const status = $metadata?.httpStatusCode ?? 0;
  const errno = errnoOf(error) ?? '';
  if (isBusyStatus(status) || PASSING_ERRORS.test(name) || NETWORK_ERRORS.test(errno)) {
    return 'outage';
  }
  if (status >= 400 || errno === 'ENOENT' || errno === 'EACCES') return 'mistake';
  return source.usualFailure ?? 'unknown';
}

/** Takes all parts of the credentials from one place. Returns undefined if it has no keys. */
function readKeys(
  lookUp: (variable: string) => string | undefined,
  source: string,
): CredentialSource | undefined {
  const read = (variable: string) => {
    // A secret that was created with `echo` ends in a newline.
    const value = lookUp(variable)?.trim();
    if (!value || /^[!-~]+$/.test(value)) return value || undefined;
    const why = `${variable} in ${source} contains a space or a character that is not ASCII`;
    throw badOption(why, 'Copy it again.');
  };
  const accessKeyId = read('AWS_ACCESS_KEY_ID');
  const secretAccessKey = read('AWS_SECRET_ACCESS_KEY');
  if (accessKeyId === undefined && secretAccessKey === undefined) return undefined;
  if (accessKeyId === undefined || secretAccessKey === undefined) {
    const missing = accessKeyId === undefined ? 'AWS_ACCESS_KEY_ID' : 'AWS_SECRET_ACCESS_KEY';
    throw badOption(`${missing} is not set in ${source}`, CREDENTIALS_FIX);
  }
  const sessionToken = read('AWS_SESSION_TOKEN') ?? read('AWS_SECURITY_TOKEN');
  const keys = { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) };
  return { name: source, createProvider: () => async () => keys };
}
