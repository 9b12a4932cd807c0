// Lets root run a command in a directory of another user, such as that of a service. The files of
// root would be unreadable for that user, so the process becomes the user before it writes. Then
// even a killed run leaves nothing to repair. Where that is impossible, the command is refused.
//
// Root stays root if the directory has files of an earlier run by root, which only root can read.

import { closeSync, existsSync, lstatSync, openSync, readdirSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { badOption, messageOf } from '../../../base/errors.ts';
import { isInputStream, keepInputFiles } from '../../../base/host/input-files.ts';
import { captureFile } from '../../config/user-sources.ts';
import { printNote } from './output.ts';

const ROOT = 0;
const WRITABLE_BY_ALL = 0o002;

export interface DirectoryUse {
  readonly directory: string;
  /** Whether an entry is one that the command writes, and that its next run must open. */
  readonly isOwnEntry: (name: string) => boolean;
  /** The files that the command reads later. Those that the owner cannot read are read at once. */
  readonly inputs?: readonly string[];
  /** The user's modules that the command loads later. */
  readonly modules?: readonly string[];
  /** Why the command needs the rights of root, if it does. */
  readonly needsRoot?: string | undefined;
}

interface Owner {
  readonly uid: number;
  readonly gid: number;
}

/** The types of Node.js omit this function. */
interface GroupFunctions {
  initgroups(user: number, extraGroup: number): void;
}

/** Switches a process of root permanently to the user who owns the directory. Throws BAD_OPTION. */
export function runAsDirectoryOwner(use: DirectoryUse): void {
  if (process.geteuid?.() !== ROOT) return;
  const { directory, inputs = [], modules = [], needsRoot } = use;
  const existing = findExisting(resolve(directory));
  const owner = findOwner(existing, use);
  if (owner === undefined) return;
  const obstacle = needsRoot ?? findObstacle(owner, [existing, ...modules.filter(existsSync)]);
  if (obstacle !== undefined) {
    // Nobody has used a directory that does not exist.
    if (!existsSync(directory)) return;
    const why = `${directory} belongs to user ${owner.uid}, who could not use the files of root`;
    const fix =
      `Nothing was changed. The command cannot run as that user, because ${obstacle}. Use ` +
      'another directory, or give this one and its files to root if that user does not need them.';
    throw badOption(why, fix);
  }
  const files = inputs.filter((path) => existsSync(path) && !isInputStream(path));
  const hidden = actAs(owner, () => files.filter((path) => !isReadable(path)));
  keepInputFiles(hidden.map(captureFile));
  joinGroups(owner);
  process.setgid?.(owner.gid);
  process.setuid?.(owner.uid);
  printNote(`note: running as user ${owner.uid}, so that this user can still use ${directory}`);
  if (hidden.length === 0) return;
  printNote(`note: that user cannot read ${hidden.join(', ')}, so changes need a restart`);
}

/** Returns the directory, or else its nearest ancestor that exists. */
function findExisting(path: string): string {
  return existsSync(path) || dirname(path) === path ? path : findExisting(dirname(path));
}

/**
 * Returns the owner of the command's files in the directory, or else of the folder; undefined for
 * root or a shared folder. The files take priority, because root often owns a volume's folder.
 */
function findOwner(existing: string, { directory, isOwnEntry }: DirectoryUse): Owner | undefined {
  const folder = statSync(existing);
  if (!folder.isDirectory()) return undefined;
  const names = isReadable(directory) ? readdirSync(directory).filter(isOwnEntry) : [];
  const entries = names.flatMap((name) => {
    return lstatSync(join(existing, name), { throwIfNoEntry: false }) ?? [];
  });
  if (entries.some(({ uid }) => uid === ROOT)) return undefined;
  const isShared = folder.uid === ROOT || (folder.mode & WRITABLE_BY_ALL) !== 0;
  return entries[0] ?? (isShared ? undefined : folder);
}

/**
 * Returns why the process cannot run as `owner`, if it cannot. The owner must be able to read the
 * program, which loads further modules, threads and processes later.
 */
function findObstacle(owner: Owner, needed: readonly string[]): string | undefined {
  const paths = [fileURLToPath(import.meta.url), process.execPath, ...needed];
  try {
    const closed = actAs(owner, () => paths.find((path) => !isReadable(path)));
    return closed && `that user cannot read ${closed}`;
  } catch (error) {
    return `this process may not change its user (${messageOf(error)})`;
  }
}

/** Whether the effective user can open the file. access() would test the real user instead. */
function isReadable(path: string): boolean {
  try {
    closeSync(openSync(path, 'r'));
    return true;
  } catch {
    return false;
  }
}

/** Runs `action` with the rights of the owner, and returns to those of root. */
function actAs<Result>(owner: Owner, action: () => Result): Result {
  const groups = process.getgroups?.() ?? [];
  const gid = process.getegid?.() ?? ROOT;
  joinGroups(owner);
  try {
    process.setegid?.(owner.gid);
    process.seteuid?.(owner.uid);
    return action();
  } finally {
    process.seteuid?.(ROOT);
    process.setegid?.(gid);
    process.setgroups?.(groups);
  }
}

function joinGroups({ uid, gid }: Owner): void {
  try {
    (process as unknown as GroupFunctions).initgroups(uid, gid);
  } catch {
    // The user has no account, as in a container or with the DynamicUser of systemd.
    process.setgroups?.([gid]);
  }
}
