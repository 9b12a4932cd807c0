// Builds a node's access control from the users in its settings and the users that the cluster has
// decided on.

import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { encodeUtf8, printable } from '../../base/byte-text.ts';
import { badOption, KvorumError, messageOf } from '../../base/errors.ts';
import { openNodeDisk } from '../../base/host/disk/node-disk.ts';
import type { Clock, Log } from '../../base/host/host.ts';
import type { Node } from '../../cluster/node/node.ts';
import { decodeTopology } from '../../cluster/topology/topology-codec.ts';
import {
  DEFAULT_USER,
  OPEN_USER,
  rulesOf,
  type User,
  type UserRecord,
} from '../../parts/access/user.ts';
import { parseUserRules } from '../../parts/access/user-rules.ts';
import { readIdentity } from '../../parts/storage/open-engine.ts';
import { AccessControl } from '../../redis/auth/access-control.ts';
import { Passwords } from '../../redis/auth/passwords.ts';
import {
  DEFAULT_USER_MISSING,
  hasDefaultUser,
  settingsAtStart,
  withHashesOf,
} from '../../redis/auth/user-settings.ts';
import { CATALOG } from '../../server/resp/command-table.ts';
import { readConfiguredUsers } from '../config/configured-users.ts';
import {
  type NodeConfig,
  refuseOpenClients,
  requiresClientCertificates,
  requiresTls,
} from '../config/node-config.ts';
import { readSavedUsers, type SavedUsers } from '../config/saved-users.ts';
import { explainHiddenCharacters, readPassword } from '../config/user-sources.ts';
import { isClone, refuseWeakerAccess, refuseWeakerTls } from './clone-access.ts';
import { findRecordedHashes, RetiredPasswords } from './retired-passwords.ts';
import { UserFiles, type UserFilesParts } from './user-files.ts';

const RETIRED = 'has a password that a rotation has retired';
const RETIRED_FIX =
  'Write the current password into it. To return to the retired password, first add it with ' +
  'ACL SETUSER.';

interface Dependencies extends Pick<UserFilesParts, 'link' | 'servers'> {
  readonly clock: Clock;
  readonly log: Log;
  /** Returns the node, or undefined while it is still opening. */
  readonly running: () => Node | undefined;
}

/**
 * Creates the access control for the servers. They listen before the node is open, so the users are
 * read from its data directory. Rejects with BAD_OPTION.
 */
export async function openAccessControl(
  config: NodeConfig,
  parts: Dependencies,
): Promise<AccessControl> {
  const directories = [config.dataDirectory];
  // The first process of the machine knows the changes that a new or restarted process has missed.
  if ((parts.link?.place.number ?? 1) > 1) directories.push(dirname(config.dataDirectory));
  const decided = await readDecidedUsers(directories);
  let isUnreadable = false;
  const saved = await readSavedUsers(config.dataDirectory).catch((error) => {
    isUnreadable = true;
    parts.log.warn('changes of users are not detected: send ACL LOAD', { why: messageOf(error) });
    return undefined;
  });
  const stored = { decided, saved, isCloned: await isClone(config.dataDirectory) };
  const access = await createAccessControl(config, parts, stored);
  if (stored.isCloned) {
    refuseWeakerAccess(config, access.users, { decided, saved, isUnreadable });
    if (saved !== undefined) refuseWeakerTls(config, saved);
  }
  refuseOpenClients(config, access.initialAccount.mayAll);
  return access;
}

/** The users stored in a data directory. */
interface StoredUsers {
  readonly decided: readonly UserRecord[];
  /** The users from the settings, as the node last read them. */
  readonly saved?: SavedUsers | undefined;
  /** Whether `kvorum clone` has made the directory, so that `saved` may be from its original. */
  readonly isCloned?: boolean;
}

/** Creates the access control without reading a data directory. Rejects with BAD_OPTION. */
export async function createAccessControl(
  config: NodeConfig,
  parts: Dependencies,
  stored: StoredUsers = { decided: [] },
): Promise<AccessControl> {
  const { decided, saved } = stored;
  const passwords = new Passwords();
  const { clock, log, running } = parts;
  const created = Promise.withResolvers<AccessControl>();
  const retired = new RetiredPasswords({
    configured: findRecordedHashes(saved?.users ?? []),
    retired: saved?.retired ?? [],
  });
  const { passwordFile } = config.users;
  const correct = (users: readonly User[], accepted: readonly string[]) => {
    return passwordFile === undefined ? undefined : retired.correct(users, accepted);
  };
  const listAccepted = () => access.findUser(DEFAULT_USER)?.secrets ?? [];
  const source = new UserFiles(config, {
    ...parts,
    passwords,
    retired,
    onLoad(users) {
      const isOutdated = correct(users, listAccepted()) !== undefined;
      if (isOutdated) throw badOption(`${passwordFile} ${RETIRED}`, RETIRED_FIX);
      retired.observeLoad(users, listAccepted());
    },
    async adopt(users) {
      const access = await created.promise;
      retired.observeLoad(users, listAccepted());
      // A node that is still opening saves its settings in applyUserSettings().
      if (access.adopt(users) && running() !== undefined) await access.publishSettings();
    },
  });
  const known = [...(saved?.users ?? []), ...decided, retired.record];
  const read = await readConfiguredUsers(config.users, passwords, known);
  const accepted = findRecordedHashes(decided);
  const corrected = correct(read, accepted);
  if (corrected !== undefined) {
    log.warn('password file not applied', { why: `${passwordFile} ${RETIRED}`, fix: RETIRED_FIX });
  }
  const users = corrected ?? keepDefaultUser(read, { config, log, stored });
  retired.observeStart(users, accepted);
  const password = encodeUtf8(readCheckedPassword(config, log));
  const matchesFile = async (hashes: readonly string[]) => {
    return (await passwords.findMatchingSecret(password, hashes)) !== undefined;
  };
  const rehashed = await rehashRecordedUsers(
    read.filter((user) => users.includes(user)),
    decided,
    () => readConfiguredUsers(config.users, passwords, [...decided, ...known]),
  );
  const settings = withHashesOf(settingsAtStart(users, saved?.users), rehashed);
  const isSaved =
    saved?.requiresCertificates === requiresClientCertificates(config) &&
    saved.requiresTls === requiresTls(config);
  const access: AccessControl = new AccessControl({
    catalog: CATALOG,
    passwords,
    clock,
    log,
    // Settings that count as unsaved are saved once the node is open.
    settings: isSaved ? settings : { ...settings, saved: undefined },
    source,
    async changeUsers(change) {
      const node = running();
      if (node === undefined) {
        throw new KvorumError('UNREACHABLE', 'this node is starting', 'Try again in a second.');
      }
      let before: readonly UserRecord[] = [];
      const outcome = await node.members.changeUsers((records) => {
        before = records;
        return change(records);
      });
      if (outcome.kind === 'decided') {
        await retired.observePublication(findRecordedHashes(before), matchesFile);
      }
      return outcome;
    },
  });
  access.follow(decided);
  created.resolve(access);
  return access;
}

/**
 * Each node salts the passwords of its files by itself. Returns the users whose records lack one of
 * their hashes, as `readAgain` gives them: with the record's hash for the same password.
 */
async function rehashRecordedUsers(
  users: readonly User[],
  decided: readonly UserRecord[],
  readAgain: () => Promise<readonly User[]>,
): Promise<readonly User[]> {
  const recorded = new Map(decided.map(({ name, rules }) => [name, rules]));
  const differing = users.filter(({ name, secrets }) => {
    return secrets.some((hash) => recorded.get(name)?.includes(hash) === false);
  });
  if (differing.length === 0) return [];
  const names = new Set(differing.map(({ name }) => name));
  return (await readAgain()).filter(({ name }) => names.has(name));
}

/** Returns the configured password, and warns if clients are likely to send another text. */
function readCheckedPassword({ users }: NodeConfig, log: Log): string {
  const password = readPassword(users) ?? '';
  const why = explainHiddenCharacters(password, users.passwordFile);
  if (why !== undefined) log.warn('password has a hidden character', { why });
  return password;
}

/**
 * Adds the previous definition of `default` if the ACL file has lost it, and the node would
 * otherwise be open. A clone must not get the password of its original, and is refused instead.
 */
function keepDefaultUser(
  users: readonly User[],
  { config, log, stored }: { config: NodeConfig; log: Log; stored: StoredUsers },
): readonly User[] {
  const { decided, isCloned, saved } = stored;
  if (config.users.aclFile === undefined || isCloned) return users;
  if (hasDefaultUser(users) || hasDefaultUser(decided)) return users;
  const rules = saved?.users.find(({ name }) => name === DEFAULT_USER)?.rules;
  if (rules === undefined || rules === rulesOf(OPEN_USER)) return users;
  log.warn('user default keeps its previous rules', DEFAULT_USER_MISSING);
  return [...users, parseUserRules(DEFAULT_USER, rules)];
}

/**
 * Reads the users of the latest topology in the directories. If a directory is unreadable, all
 * logins are denied; its node reports the cause when it opens the directory.
 */
async function readDecidedUsers(directories: readonly string[]): Promise<readonly UserRecord[]> {
  try {
    const topologies = [];
    for (const directory of directories.filter((each) => existsSync(each))) {
      const identity = await readIdentity(await openNodeDisk(directory));
      if (identity?.topology) topologies.push(decodeTopology(identity.topology));
    }
    return topologies.sort((a, b) => b.epoch - a.epoch)[0]?.users ?? [];
  } catch {
    return [{ name: DEFAULT_USER }];
  }
}

/**
 * Publishes changed user settings and logs the settings that are overridden. Called once the node
 * has opened.
 */
export function applyUserSettings(access: AccessControl, log: Log): void {
  void access.publishSettings();
  const { overruled } = access;
  if (overruled.length === 0) return;
  const why = 'the users were changed in the cluster more recently; update them in the files';
  log.warn('users in the settings are not read', { users: printable(overruled.join(' ')), why });
}
