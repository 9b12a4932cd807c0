// Corrects and completes the error of a single request with what only the whole command knows.

import { hasCode, KvorumError } from '../../../base/errors.ts';
import { loginFrom } from '../../admin/login.ts';
import { explainHiddenCharacters } from '../../config/user-sources.ts';

/** A node says this of a request that it has refused. */
const NOTHING_DONE = /^Nothing was done\. /;

interface Invocation {
  /** Whether earlier requests of the command may have changed keys. */
  readonly hasManyWrites: boolean;
  readonly environment: NodeJS.ProcessEnv;
}

/** Returns the error to print. */
export function adaptError(error: unknown, { environment, hasManyWrites }: Invocation): unknown {
  if (!(error instanceof KvorumError)) return error;
  const fix = hasManyWrites ? error.fix.replace(NOTHING_DONE, '') : error.fix;
  const cause = error.cause ?? explainRefusedLogin(error, environment);
  return new KvorumError(error.code, error.message, fix, cause);
}

function explainRefusedLogin(error: KvorumError, environment: NodeJS.ProcessEnv) {
  if (!hasCode(error, 'LOGIN_REFUSED')) return undefined;
  try {
    const password = loginFrom(environment)?.password ?? '';
    return explainHiddenCharacters(password, environment.KVORUM_PASSWORD_FILE);
  } catch {
    // The command has not used an unreadable file, so the password came from its URL.
    return undefined;
  }
}
