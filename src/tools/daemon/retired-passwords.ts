// Keeps an outdated copy of the password file from undoing a rotation. A starting node applies a
// changed password file to the whole cluster, and would take such a copy for a change.
//
// A password is retired when the file drops it for a password that the cluster already accepts. A
// change that begins in the file retires nothing, so that restoring the file still undoes it.

import { DEFAULT_USER, type User, type UserRecord } from '../../parts/access/user.ts';
import { parseUserRules } from '../../parts/access/user-rules.ts';

/** A new password is hashed once for each retired password, so their number is limited. */
const RETIRED_MAX = 16;

/** The password hashes of the user `default`. */
interface Hashes {
  /** The hashes of the passwords in the files, as the node last read them. */
  readonly configured: readonly string[];
  readonly retired: readonly string[];
}

export class RetiredPasswords {
  #hashes: Hashes;
  /** The hashes that the last change of the files has dropped without retiring them. */
  #dropped: readonly string[] = [];

  constructor(hashes: Hashes) {
    this.#hashes = hashes;
  }

  get hashes(): readonly string[] {
    return this.#hashes.retired;
  }

  /** A record for readConfiguredUsers(), with which a retired password keeps its hash. */
  get record(): UserRecord {
    return { name: DEFAULT_USER, rules: this.hashes.map((hash) => `#${hash}`).join(' ') };
  }

  /**
   * Returns the users with the last configured passwords in place of a retired one; undefined if
   * they have no retired password. `accepted` are the hashes that the cluster accepts.
   */
  correct(users: readonly User[], accepted: readonly string[]): readonly User[] | undefined {
    const { configured, retired } = this.#hashes;
    const isRetired = (hash: string) => retired.includes(hash) && !accepted.includes(hash);
    if (!findHashes(users).some(isRetired)) return undefined;
    return users.map((user) => {
      return user.name === DEFAULT_USER ? { ...user, secrets: configured } : user;
    });
  }

  /** Notes the users of ACL LOAD, before they change what the cluster accepts. */
  observeLoad(users: readonly User[], accepted: readonly string[]): void {
    this.observeStart(users, accepted);
    this.#dropped = [];
  }

  /** Notes the users of a starting node, whose knowledge of the cluster may be outdated. */
  observeStart(users: readonly User[], accepted: readonly string[]): void {
    const before = this.#hashes;
    const configured = findHashes(users);
    const added = configured.filter((hash) => !before.configured.includes(hash));
    const isDropped = (hash: string) => !configured.includes(hash);
    this.#hashes = { configured, retired: before.retired.filter(isDropped) };
    this.#dropped = added.length === 0 ? [] : before.configured.filter(isDropped);
    if (added.every((hash) => accepted.includes(hash))) this.#retireDropped();
  }

  /**
   * Notes what the cluster accepted when the node published its change. A node that was down during
   * the rotation learns only then that its file has followed the cluster.
   */
  async observePublication(
    accepted: readonly string[],
    matchesFile: (hashes: readonly string[]) => Promise<boolean>,
  ): Promise<void> {
    // A repeated proposal may have met its own first attempt.
    const others = accepted.filter((hash) => !this.#hashes.configured.includes(hash));
    const mayRetire = this.#dropped.length > 0 && others.length > 0;
    if (mayRetire && (await matchesFile(others))) this.#retireDropped();
    this.#dropped = [];
  }

  #retireDropped(): void {
    const retired = [...this.#hashes.retired, ...this.#dropped].slice(-RETIRED_MAX);
    this.#hashes = { ...this.#hashes, retired };
    this.#dropped = [];
  }
}

/** Returns the password hashes of the user `default`. */
export function findRecordedHashes(records: readonly UserRecord[]): readonly string[] {
  const rules = records.find(({ name }) => name === DEFAULT_USER)?.rules;
  return rules === undefined ? [] : parseUserRules(DEFAULT_USER, rules).secrets;
}

function findHashes(users: readonly User[]): readonly string[] {
  return users.find(({ name }) => name === DEFAULT_USER)?.secrets ?? [];
}
