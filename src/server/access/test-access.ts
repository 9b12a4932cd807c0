// Access control for tests, backed by a fake one-node cluster that accepts every change.

import type { User, UserRecord } from '../../access/user.ts';
import type { Clock, Log } from '../../host/host.ts';
import { silentLog } from '../../host/node-log.ts';
import { CATALOG } from '../resp/command-table.ts';
import { AccessControl } from './access-control.ts';
import { Passwords } from './passwords.ts';
import { fixedSettings } from './user-settings.ts';

interface TestDependencies {
  readonly clock: Clock;
  readonly configured?: readonly User[];
  readonly log?: Log;
}

export function testAccess({
  clock,
  configured = [],
  log = silentLog,
}: TestDependencies): AccessControl {
  let users: readonly UserRecord[] = [];
  const access: AccessControl = new AccessControl({
    ...{ catalog: CATALOG, passwords: new Passwords(), clock, log },
    ...fixedSettings(configured),
    async changeUsers(change) {
      users = change(users);
      access.follow(users);
      return { kind: 'decided', topology: Buffer.alloc(0) };
    },
  });
  return access;
}
