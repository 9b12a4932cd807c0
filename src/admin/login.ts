// With which name and password the command line comes to a node: from the URL, or from
// KVORUM_USER and KVORUM_PASSWORD or KVORUM_PASSWORD_FILE. Never from a flag, which other users of
// the machine could read.

import { DEFAULT_USER } from '../access/user.ts';
import { decodedPart, type Login } from '../client/node-url.ts';
import { passwordIn, userSources } from '../config/user-sources.ts';

export type { Login };

/** Throws BAD_OPTION. */
export function loginFrom(environment: NodeJS.ProcessEnv): Login | undefined {
  const { KVORUM_PASSWORD: password, KVORUM_PASSWORD_FILE: value, KVORUM_USER } = environment;
  const from = 'KVORUM_PASSWORD_FILE';
  const settings = new Map(
    value === undefined ? [] : [['password-file', { value, from }] as const],
  );
  const found = passwordIn(userSources({ settings, password }));
  return found === undefined ? undefined : { user: KVORUM_USER ?? DEFAULT_USER, password: found };
}

/** What a URL says before its host; undefined if that is nothing. Throws BAD_OPTION. */
export function loginIn({ username, password }: URL): Login | undefined {
  if (username === '' && password === '') return undefined;
  return { user: decodedPart(username) || DEFAULT_USER, password: decodedPart(password) };
}

/** The URL without its user and password, for people. */
export function withoutLogin(url: string): string {
  return url.replace(/\/\/[^/]*@/, '//…@');
}
