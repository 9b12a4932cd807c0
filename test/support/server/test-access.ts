// Access control for tests, backed by a fake one-node cluster that accepts every change.

import type { Clock, Log } from '../../../src/base/host/host.ts';
import type { User, UserRecord } from '../../../src/parts/access/user.ts';
import { AccessControl } from '../../../src/redis/auth/access-control.ts';
import { Passwords } from '../../../src/redis/auth/passwords.ts';
import { CATALOG } from '../../../src/server/resp/command-table.ts';
import { watchLog } from '../internal-errors/internal-errors.ts';
import { fixedSettings } from './fixed-settings.ts';

interface TestDependencies {
  readonly clock: Clock;
  readonly configured?: readonly User[];
  readonly log?: Log;
}

export function testAccess({
  clock,
  configured = [],
  log = watchLog('n1'),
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
