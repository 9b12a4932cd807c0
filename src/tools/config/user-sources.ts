// The sources of a node's users: a password, a password file and an ACL file. The command line
// reads its password here too, so the parser, which loads all commands, is in configured-users.ts.

import { resolve } from 'node:path';
import { badOption, messageOf } from '../../base/errors.ts';
import {
  captureInputFile,
  contentsOf,
  type InputFile,
  readInputFile,
} from '../../base/host/input-files.ts';
import type { Settings } from './node-setting.ts';
import { decodeText, findMisleadingCharacter } from './text-file.ts';

export interface UserSources {
  readonly aclFile: string | undefined;
  readonly passwordFile: string | undefined;
  /** The value of KVORUM_PASSWORD. */
  readonly password: string | undefined;
  /** The contents of the two files, if the caller has read them. */
  readonly files?: readonly InputFile[];
}

interface UserSettings {
  readonly settings: Settings;
  readonly password: string | undefined;
}

/** Collects the user sources from the settings. Throws BAD_OPTION. */
export function userSources({ settings, password }: UserSettings): UserSources {
  const passwordFile = settings.get('password-file');
  if (password !== undefined && passwordFile !== undefined) {
    const why = `there are two passwords: KVORUM_PASSWORD and ${passwordFile.from}`;
    throw badOption(why, 'Keep one of them.');
  }
  if (password === '') throw badOption('KVORUM_PASSWORD is empty', 'Give it a value, or unset it.');
  return { aclFile: settings.get('acl-file')?.value, passwordFile: passwordFile?.value, password };
}

export function listUserFiles({ aclFile, passwordFile }: UserSources): string[] {
  return [aclFile, passwordFile].filter((path) => path !== undefined);
}

/** Returns the configured plaintext password, or undefined if there is none. Throws BAD_OPTION. */
export function readPassword({ files, password, passwordFile }: UserSources): string | undefined {
  return passwordFile === undefined ? password : readPasswordFile(passwordFile, files);
}

/** Returns the only non-blank line of a password file. Throws BAD_OPTION. */
export function readPasswordFile(path: string, files?: readonly InputFile[]): string {
  const text = decodeText(readUserFile(path, files), path);
  const lines = text.split('\n').filter((line) => !/^[ \t]*$/.test(line));
  const [password] = lines;
  if (password !== undefined && lines.length === 1) return password;
  const what = password === undefined ? 'is empty' : `has ${lines.length} lines`;
  throw badOption(`the password file ${path} ${what}`, 'The file must contain only the password.');
}

/**
 * Explains a part of a password that an editor does not show. Such a password is valid, because a
 * client may use it, but it is the likely cause of a refused login.
 */
export function explainHiddenCharacters(
  password: string,
  passwordFile: string | undefined,
): string | undefined {
  const hidden = findSpaceAtEdge(password) ?? findMisleadingCharacter(password);
  if (hidden === undefined) return undefined;
  return `the password in ${passwordFile ?? 'KVORUM_PASSWORD'} has ${hidden}, which is part of it`;
}

function findSpaceAtEdge(text: string): string | undefined {
  if (text.endsWith(' ')) return 'a space at its end';
  return text.startsWith(' ') ? 'a space at its start' : undefined;
}

/** Reads the current contents of a file. Throws BAD_OPTION. */
export function captureFile(path: string): InputFile {
  return readOrExplain(path, captureInputFile);
}

/** Returns the contents from `files`, or else reads the file. Throws BAD_OPTION. */
export function readUserFile(path: string, files: readonly InputFile[] = []): Buffer {
  const file = files.find((each) => each.path === resolve(path));
  return file === undefined ? readOrExplain(path, readInputFile) : contentsOf(file);
}

function readOrExplain<Contents>(path: string, read: (path: string) => Contents): Contents {
  try {
    return read(path);
  } catch (error) {
    throw badOption(
      `cannot read ${path}: ${messageOf(error)}`,
      'Check the path and its permissions.',
      error,
    );
  }
}
