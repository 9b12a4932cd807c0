// The file `users` in the data directory stores the configured users as the node last read them,
// with hashes instead of passwords. The next start compares its settings with this file to find out
// what has changed (access/user-precedence.ts).
//
//   { "format": 1, "users": [{ "name": "app", "rules": "on #scrypt:… ~app:* …" }], "retired": […],
//     "requiresCertificates": false, "requiresTls": true }

import { existsSync } from 'node:fs';
import { KvorumError } from '../../base/errors.ts';
import { openNodeDisk } from '../../base/host/disk/node-disk.ts';
import { DEFAULT_USER, type UserRecord } from '../../parts/access/user.ts';
import { parseUserRules } from '../../parts/access/user-rules.ts';
import { readWhole, replaceWhole } from '../../parts/storage/files/whole-file.ts';

export const SAVED_USERS_NAME = 'users';
const FORMAT = 1;

export interface SavedUsers {
  readonly users: readonly UserRecord[];
  /** The hashes of the passwords that a rotation has removed from the password file. */
  readonly retired: readonly string[];
  /** Whether clients needed a certificate, which can take the place of a password. */
  readonly requiresCertificates: boolean;
  readonly requiresTls: boolean;
}

/**
 * Reads the saved users. Returns undefined if the file does not exist. Rejects if it is unreadable
 * or corrupt.
 */
export async function readSavedUsers(directory: string): Promise<SavedUsers | undefined> {
  if (!existsSync(directory)) return undefined;
  const bytes = await readWhole(await openNodeDisk(directory), SAVED_USERS_NAME);
  if (bytes === undefined) return undefined;
  try {
    return parseSavedUsers(bytes);
  } catch {
    // The errors of the parsers quote the file, which has password hashes.
    const why = `the file "${SAVED_USERS_NAME}" is damaged`;
    throw new KvorumError('BAD_BYTES', why, 'The node rewrites it.');
  }
}

function parseSavedUsers(bytes: Buffer): SavedUsers {
  const { format, users, retired = [], ...rest } = JSON.parse(bytes.toString());
  const hasUsers = Array.isArray(users) && users.every(isRecord);
  if (format !== FORMAT || !hasUsers || !Array.isArray(retired)) throw new SyntaxError();
  for (const { name, rules } of users) parseUserRules(name, rules);
  for (const hash of retired) parseUserRules(DEFAULT_USER, `#${hash}`);
  const requiresCertificates = rest.requiresCertificates === true;
  return { users, retired, requiresCertificates, requiresTls: rest.requiresTls === true };
}

export async function saveUsers(directory: string, saved: SavedUsers): Promise<void> {
  const bytes = Buffer.from(JSON.stringify({ format: FORMAT, ...saved }));
  await replaceWhole(await openNodeDisk(directory), SAVED_USERS_NAME, bytes);
}

function isRecord(json: Partial<UserRecord> | null): json is { name: string; rules: string } {
  return typeof json?.name === 'string' && typeof json.rules === 'string';
}
