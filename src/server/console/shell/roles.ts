// The roles that the console offers for a new user, and the role that it shows for a login.

import type { SessionResponse } from '../../api/session.ts';

/** Functions and the script cache belong to all users, so only an administrator changes them. */
export const ROLES = {
  'Read and write':
    '+@read +@write +@connection +@transaction +@scripting -@dangerous -function -script|flush ' +
    '-script|kill',
  'Read-only': '+@read +@connection -@dangerous +info',
  Administrator: '&* +@all',
} as const;

export function describeRole({ isAdmin, isReadOnly }: SessionResponse): string {
  if (isAdmin) return 'Admin';
  return isReadOnly ? 'Read-only' : 'User';
}
