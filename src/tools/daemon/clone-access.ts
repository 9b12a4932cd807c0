// Keeps a clone as protected as its original. The password file, the ACL file and the
// certificates are settings, which a copy of the data directory leaves behind. Elsewhere a
// start without them is the operator's decision; in a clone it is an oversight that would open the
// original's data. The directory records the settings of its last start (config/saved-users.ts),
// and a refused start does not change that record, so the check holds at every restart.

import { existsSync } from 'node:fs';
import { printable } from '../../base/byte-text.ts';
import { badOption } from '../../base/errors.ts';
import { openNodeDisk } from '../../base/host/disk/node-disk.ts';
import { silentLog } from '../../base/host/node-log.ts';
import { isLoopback, splitAddress } from '../../base/ids.ts';
import { Rights } from '../../parts/access/rights.ts';
import type { User, UserRecord } from '../../parts/access/user.ts';
import { effectiveUsers } from '../../parts/access/user-precedence.ts';
import { parseUserRules } from '../../parts/access/user-rules.ts';
import { readAddressRecord } from '../../parts/storage/open-engine.ts';
import { CATALOG } from '../../server/resp/command-table.ts';
import { type NodeConfig, requiresClientCertificates, requiresTls } from '../config/node-config.ts';
import { SAVED_USERS_NAME, type SavedUsers } from '../config/saved-users.ts';

/** A message names at most this many losses, because an ACL file can have thousands of users. */
const LOSSES_SHOWN = 5;
const FIX =
  'Start it with the --password-file, --acl-file and --tls-client-ca that the original has. The ' +
  'passwords may differ. Once it runs, ACL SETUSER, ACL DELUSER and ACL LOAD can change any user.';

interface RecordedAccess {
  readonly decided: readonly UserRecord[];
  readonly saved: SavedUsers | undefined;
  /** Whether the saved users exist, but cannot be read. */
  readonly isUnreadable: boolean;
}

/** Whether `kvorum clone` has converted the directory. Rejects with IO_ERROR or NEWER_FORMAT. */
export async function isClone(directory: string): Promise<boolean> {
  if (!existsSync(directory)) return false;
  const record = await readAddressRecord({ disk: await openNodeDisk(directory), log: silentLog });
  return record?.clonedAs !== undefined;
}

/** Throws BAD_OPTION if `users`, with which the node would start, lack a recorded protection. */
export function refuseWeakerAccess(
  config: NodeConfig,
  users: readonly User[],
  { decided, isUnreadable, saved }: RecordedAccess,
): void {
  const configured = saved?.users.map(({ name, rules = '' }) => parseUserRules(name, rules));
  const recorded = effectiveUsers(configured ?? [], decided);
  const current = new Map(users.map((user) => [user.name, user]));
  const losses = [...recorded.values()].flatMap((user) => {
    const loss = describeLoss(user, current.get(user.name));
    return loss === undefined ? [] : [`the user ${printable(user.name)} ${loss}`];
  });
  if (users.some(needsNoPassword) && !requiresClientCertificates(config)) {
    if (saved?.requiresCertificates) losses.unshift('clients would need no certificate');
    if (isUnreadable) {
      losses.unshift(`the file "${SAVED_USERS_NAME}" is unreadable, and may record a password`);
    }
  }
  if (losses.length === 0) return;
  const shown = losses.slice(0, LOSSES_SHOWN).join('; ');
  const rest = losses.length > LOSSES_SHOWN ? `; and ${losses.length - LOSSES_SHOWN} more` : '';
  const why = `${config.dataDirectory} is a clone, and lacks its original's passwords or users`;
  throw badOption(`${why}: ${shown}${rest}`, FIX);
}

/** Throws BAD_OPTION if other machines could connect without the TLS that the original requires. */
export function refuseWeakerTls(config: NodeConfig, saved: SavedUsers): void {
  const { clientBind, dataDirectory, httpBind, security } = config;
  const reachable = [clientBind, httpBind].find((bind) => !isLoopback(splitAddress(bind).host));
  if (reachable === undefined || security.isOpen) return;
  const lacksTls = saved.requiresTls && !requiresTls(config);
  if (!lacksTls && (!saved.requiresCertificates || requiresClientCertificates(config))) return;
  const why =
    `${dataDirectory} is a clone, and other machines could reach ${reachable} without ` +
    `${lacksTls ? 'TLS' : 'a client certificate'}, which its original requires`;
  const fix =
    "Give it the original's TLS settings, listen on 127.0.0.1, or add --insecure-no-auth if a " +
    'firewall guards this network.';
  throw badOption(why, fix);
}

function describeLoss(before: User, after: User | undefined): string | undefined {
  if (after === undefined) return 'would be missing';
  if (needsNoPassword(after) && !needsNoPassword(before)) return 'would need no password';
  return mayDoAll(after) && !mayDoAll(before) ? 'would gain all permissions' : undefined;
}

function needsNoPassword({ isOn, isOpen }: User): boolean {
  return isOn && isOpen;
}

function mayDoAll(user: User): boolean {
  return new Rights(user, CATALOG).mayAll;
}
