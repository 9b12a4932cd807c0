// User settings for the servers of tests and of the simulator.

import type { User } from '../../../src/parts/access/user.ts';
import { settingsAtStart, type UserSettingsSource } from '../../../src/redis/auth/user-settings.ts';

/** Returns settings that never change and are not stored, for servers without a data directory. */
export function fixedSettings(users: readonly User[]) {
  const source: UserSettingsSource = {
    hasFiles: false,
    load: async () => ({ users, distribute: async () => undefined }),
    refuseOpenAccess: () => undefined,
    save: async () => undefined,
  };
  return { settings: settingsAtStart(users, undefined), source };
}
