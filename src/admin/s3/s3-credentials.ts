// Finds the credentials for S3 in the order of the AWS command line. Only access keys in variables
// and files are supported. If the AWS command line would use a role, SSO or a program instead, that
// is an error, because keys that come later in the order belong to another identity.
//
// No metadata service is asked, and there is no flag for credentials, because other users of a
// machine can read a command line.

import { badOption } from '../../base/errors.ts';
import { type Environment, readAwsProfile, type Section } from './aws-profile.ts';

export interface S3Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken: string | undefined;
  /** Where the credentials were found, for error messages. */
  readonly source: string;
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

const FIX =
  'Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE. For a role ' +
  'or SSO, "aws configure export-credentials --format env" prints these variables.';

/** Throws BAD_OPTION. */
export function loadS3Credentials(env: Environment): S3Credentials {
  const fromVariables = readKeys((variable) => env[variable], 'the environment');
  if (fromVariables !== undefined) return fromVariables;
  const { name, settings, inCredentialsFile, inConfigFile } = readAwsProfile(env);
  const source = `the profile "${name}"`;
  const unsupported = (what: string) => {
    return badOption(`${what} selects credentials that Kvorum cannot obtain`, FIX);
  };
  const readFile = (section: Section, overriding: readonly string[]) => {
    const setting = overriding.find((each) => settings.has(each));
    if (setting !== undefined) throw unsupported(`${setting} in ${source}`);
    return readKeys((variable) => section.get(variable.toLowerCase()), source);
  };
  if (env.AWS_WEB_IDENTITY_TOKEN_FILE) throw unsupported('AWS_WEB_IDENTITY_TOKEN_FILE');
  const fromFiles =
    readFile(inCredentialsFile, BEFORE_CREDENTIALS_FILE) ??
    readFile(inConfigFile, BEFORE_CONFIG_FILE);
  if (fromFiles !== undefined) return fromFiles;
  throw badOption(`there are no S3 credentials in the environment or in ${source}`, FIX);
}

/** Takes all parts of the credentials from one place. Returns undefined if it has no keys. */
function readKeys(
  lookUp: (variable: string) => string | undefined,
  source: string,
): S3Credentials | undefined {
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
    throw badOption(`${missing} is not set in ${source}`, FIX);
  }
  const sessionToken = read('AWS_SESSION_TOKEN') ?? read('AWS_SECURITY_TOKEN');
  return { accessKeyId, secretAccessKey, sessionToken, source };
}
