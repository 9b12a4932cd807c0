// The credentials with which the CLI logs in to a node. They come from the URL, or from KVORUM_USER
// and KVORUM_PASSWORD or KVORUM_PASSWORD_FILE. They never come from a flag, because other users of
// the machine could read it.

import { DEFAULT_USER } from '../../parts/access/user.ts';
import type { Login } from '../client/node-url.ts';
import { readPassword, userSources } from '../config/user-sources.ts';

/** Reads the credentials from the environment. Throws BAD_OPTION. */
export function loginFrom(environment: NodeJS.ProcessEnv): Login | undefined {
  const { KVORUM_PASSWORD: password, KVORUM_PASSWORD_FILE: value, KVORUM_USER } = environment;
  const from = 'KVORUM_PASSWORD_FILE';
  const settings = new Map(
    value === undefined ? [] : [['password-file', { value, from }] as const],
  );
  const found = readPassword(userSources({ settings, password }));
  return found === undefined ? undefined : { user: KVORUM_USER ?? DEFAULT_USER, password: found };
}
