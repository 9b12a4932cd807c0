// Authentication and authorization, shared by the Redis server and the HTTP server of a node.
//
//   settings (password-file, acl-file) ─┐
//                                       ├─► accounts ◄── sessions hold theirs
//   users that the cluster has decided ─┘
//
// access/user-precedence.ts defines which source takes precedence. A session holds an account,
// which is updated in place, so new permissions apply to open connections, as in Redis. The
// account of a deleted user loses all permissions for good: a later user of that name gets another.

import { isDeepStrictEqual } from 'node:util';
import { printable } from '../../base/byte-text.ts';
import { badOption, KvorumError, messageOf } from '../../base/errors.ts';
import { type Clock, type Log, sleep, type Timer } from '../../base/host/host.ts';
import type { ChangeOutcome } from '../../cluster/node/control/members/member-changes.ts';
import { DEFINITIONS_BYTES_MAX } from '../../dynamo/protocol/messages/definition-limit.ts';
import { findKeyspaceRule, type NamedKeyspace } from '../../parts/access/keyspace-rules.ts';
import { Rights } from '../../parts/access/rights.ts';
import {
  countRuleBytes,
  DEFAULT_USER,
  newUser,
  rulesOf,
  type User,
  type UserRecord,
} from '../../parts/access/user.ts';
import {
  effectiveUsers,
  listRevivedUsers,
  overwriteRecords,
  toRecord,
} from '../../parts/access/user-precedence.ts';
import { applyAclRules, type CommandCatalog } from '../../parts/access/user-rules.ts';
import type { Permissions } from '../commands/call.ts';
import { AccessLog } from './access-log.ts';
import { FailedLogins } from './failed-logins.ts';
import { hashPasswordRules, type Passwords, tokenHash } from './passwords.ts';
import {
  DEFAULT_USER_MISSING,
  hasDefaultUser,
  reloadedSettings,
  type UserSettings,
  type UserSettingsSource,
} from './user-settings.ts';

/** The view of a user that sessions hold. */
export interface Account extends Permissions {
  readonly name: string;
}

type Writable<T> = { -readonly [Name in keyof T]: T[Name] };

export interface Credentials {
  /** The name and the password are byte strings, with one character per byte. */
  readonly name: string;
  readonly password: string;
}

/** The source of a login attempt or an administrative action. */
export interface LoginSource {
  /** The client's address without the port. */
  readonly host: string;
  /** The client's address with the port. */
  readonly client: string;
  /** Returns the line of CLIENT LIST for the connection. */
  readonly describe: () => string;
  /** The login method: `AUTH`, `HELLO` or `HTTP`. */
  readonly way: string;
}

/** The account that performs an action, and the address that it connects from. */
export interface Actor {
  readonly account: Account;
  readonly remoteAddress: string;
}

/** Proposes a change to the cluster's users through consensus. */
export type ChangeUsers = (
  change: (users: readonly UserRecord[]) => readonly UserRecord[],
) => Promise<ChangeOutcome>;

export interface AccessDependencies {
  readonly catalog: CommandCatalog;
  readonly passwords: Passwords;
  /** If these settings define no user `default`, every client has full access. */
  readonly settings: UserSettings;
  readonly source: UserSettingsSource;
  readonly clock: Pick<Clock, 'monotonicMs' | 'wallMs' | 'after'>;
  readonly log: Log;
  readonly changeUsers: ChangeUsers;
}

/** Delay before a change of the settings is proposed to the cluster again. */
const RETRY_MS = 1_000;

export class AccessControl {
  /** The account of unauthenticated clients while the user `default` requires a password. */
  readonly anonymous: Account;
  readonly denials: AccessLog;
  readonly passwords: Passwords;
  /** Whether more than one user may log in, so that they share the limits (user-shares.ts). */
  hasSeveralUsers = false;
  /** Called when users may have changed. */
  onChange: () => void = () => undefined;
  /** Resolves when no node runs a command that the users forbid. A change waits for that. */
  awaitEnforcement: () => Promise<void> = async () => undefined;
  readonly #dependencies: AccessDependencies;
  readonly #accounts = new Map<string, Writable<Account>>();
  /** The latest known `deletedIn` of each name. */
  readonly #deletions = new Map<string, number>();
  readonly #failed = new FailedLogins();
  #failedLogins = 0;
  #decided: readonly UserRecord[] = [];
  #settings: UserSettings;
  /** Settles when the in-flight proposal that carries the settings changes has finished. */
  #publishing: Promise<void> | undefined;
  #retry: Timer | undefined;
  /** The last logged reason why the settings could not be published to the cluster. */
  #publishError: string | undefined;

  constructor(dependencies: AccessDependencies) {
    this.#dependencies = dependencies;
    this.#settings = dependencies.settings;
    this.passwords = dependencies.passwords;
    this.denials = new AccessLog(dependencies.clock);
    const rights = new Rights(newUser(''), dependencies.catalog);
    this.anonymous = { name: '', user: undefined, rights, mayAll: false };
    this.follow([]);
  }

  /** Applies the users that the cluster has agreed on. */
  follow(decided: readonly UserRecord[]): void {
    this.#decided = decided;
    const users = usersOf(this.#settings, decided);
    for (const name of this.#accounts.keys()) if (!users.has(name)) this.#closeAccount(name);
    for (const { name, deletedIn = 0 } of decided) {
      if (deletedIn <= (this.#deletions.get(name) ?? 0)) continue;
      this.#deletions.set(name, deletedIn);
      this.#closeAccount(name);
    }
    for (const [name, user] of users) this.#updateAccount(name, user);
    this.hasSeveralUsers = [...users.values()].filter(({ isOn }) => isOn).length > 1;
    this.onChange();
  }

  #closeAccount(name: string): void {
    const account = this.#accounts.get(name);
    if (account !== undefined) Object.assign(account, { ...this.anonymous, name });
    this.#accounts.delete(name);
  }

  #updateAccount(name: string, user: User): void {
    const known = this.#accounts.get(name);
    if (known?.user !== undefined && rulesOf(known.user) === rulesOf(user)) return;
    const rights = new Rights(user, this.#dependencies.catalog);
    const account = { name, user, rights, mayAll: rights.mayAll };
    if (known === undefined) this.#accounts.set(name, account);
    else Object.assign(known, account);
  }

  /** Names of users from the settings whose definition the cluster has overridden. */
  get overruled(): string[] {
    const { users, changes } = this.#settings;
    const records = new Map(
      overwriteRecords(this.#decided, changes).map((each) => [each.name, each]),
    );
    return users.flatMap((user) => {
      const record = records.get(user.name);
      return record === undefined || record.rules === rulesOf(user) ? [] : [user.name];
    });
  }

  get hasFiles(): boolean {
    return this.#dependencies.source.hasFiles;
  }

  /**
   * Reloads the settings and makes them the latest change to the users that they define (ACL LOAD).
   * Rejects with BAD_OPTION, in which case nothing has changed, or like distribute().
   */
  async reload(): Promise<ChangeOutcome> {
    // A password that the cluster accepts must get the cluster's hash, or it would seem revoked.
    const known = [...this.#decided, ...this.#settings.users.map(toRecord)];
    const { users, distribute } = await this.#dependencies.source.load(known);
    const settings = reloadedSettings(users, this.#settings);
    refuseRevivals(listRevivedUsers(this.#decided, settings.changes));
    this.#replaceSettings(settings);
    try {
      return await this.#changeUsers((records) => records);
    } finally {
      this.#publishLater();
      await distribute();
      await this.awaitEnforcement();
    }
  }

  /**
   * Applies the settings of an ACL LOAD on another node, which updates the records of the cluster.
   * Returns whether they differ; then publishSettings() must save them. Throws BAD_OPTION.
   */
  adopt(users: readonly User[]): boolean {
    if (isDeepStrictEqual(users.map(toRecord), this.#settings.users.map(toRecord))) return false;
    this.#replaceSettings({ users, saved: undefined, changes: [] });
    return true;
  }

  #replaceSettings(settings: UserSettings): void {
    const { source, catalog } = this.#dependencies;
    const user = usersOf(settings, this.#decided).get(DEFAULT_USER);
    if (user?.isOn && user.isOpen && new Rights(user, catalog).mayAll) {
      if (!this.initialAccount.mayAll && !hasDefaultUser(settings.users)) {
        throw badOption(DEFAULT_USER_MISSING.why, DEFAULT_USER_MISSING.fix);
      }
      source.refuseOpenAccess();
    }
    this.#settings = settings;
    this.follow(this.#decided);
  }

  /**
   * Publishes the settings changes to the cluster and saves the settings. Retries until it
   * succeeds. Call it once the node is open.
   */
  async publishSettings(): Promise<void> {
    let why: string | undefined;
    try {
      if (this.#settings.changes.length === 0) return await this.#saveSettings(this.#settings);
      const outcome = await this.#changeUsers((records) => records);
      if (outcome.kind === 'no-majority') why = 'no majority of the voters is responding';
    } catch (error) {
      why = messageOf(error);
    }
    if (why !== undefined && why !== this.#publishError) {
      this.#dependencies.log.warn('user changes apply only on this node so far', { why });
    }
    this.#publishError = why;
    this.#publishLater();
  }

  #publishLater(): void {
    this.#retry?.cancel();
    if (this.#settings.changes.length === 0) return;
    this.#retry = this.#dependencies.clock.after(RETRY_MS, () => void this.publishSettings());
  }

  /** Pending settings changes are proposed first, so that they cannot overwrite `change` later. */
  async #changeUsers(change: Parameters<ChangeUsers>[0]): Promise<ChangeOutcome> {
    while (this.#publishing !== undefined) await this.#publishing;
    const outcome = this.#propose(change);
    if (this.#settings.changes.length > 0) {
      const end = () => {
        this.#publishing = undefined;
      };
      this.#publishing = outcome.then(end, end);
    }
    return await outcome;
  }

  async #propose(change: Parameters<ChangeUsers>[0]): Promise<ChangeOutcome> {
    const settings = this.#settings;
    const outcome = await this.#dependencies.changeUsers((records) => {
      return checkSizeLimit(change(overwriteRecords(records, this.#settings.changes)));
    });
    if (outcome.kind !== 'decided') return outcome;
    if (settings === this.#settings) await this.#saveSettings(settings);
    await this.awaitEnforcement();
    return outcome;
  }

  async #saveSettings({ users, saved, changes }: UserSettings): Promise<void> {
    if (saved !== undefined && changes.length === 0) return;
    const records = users.map(toRecord);
    this.#settings = { users, saved: records, changes: [] };
    this.follow(this.#decided);
    // If saving fails, the next start treats the same changes as new and applies them again.
    await this.#dependencies.source.save(records).catch((error) => {
      this.#dependencies.log.warn('could not save the users from the settings', {
        why: messageOf(error),
      });
    });
  }

  /** All users, sorted by name. */
  get users(): User[] {
    const names = [...this.#accounts.keys()].sort();
    return names.flatMap((name) => this.#accounts.get(name)?.user ?? []);
  }

  findUser(name: string): User | undefined {
    return this.#accounts.get(name)?.user;
  }

  /** Returns the names of the users that have this token (see Passwords), `default` first. */
  ownersOf(token: string): string[] {
    const hash = tokenHash(token);
    const owners = this.users.filter(({ isOn, secrets }) => isOn && secrets.includes(hash));
    const names = owners.map(({ name }) => name);
    return names.includes(DEFAULT_USER) ? [DEFAULT_USER, ...names] : names;
  }

  /** Returns the users whose rules name the keyspace, each with such a rule: `acme (db=2)`. */
  listUsersOf(keyspace: NamedKeyspace): string[] {
    return describeKeyspaceRules(this.users, keyspace, '');
  }

  /**
   * Throws BAD_OPTION if the rules of a user would pass from this keyspace to its successor. A line
   * of the ACL file counts although a command has overridden it, because it may be applied again.
   */
  refuseDrop(keyspace: NamedKeyspace): void {
    const configured = this.#settings.users;
    const inFile = configured.filter((user) => findKeyspaceRule(user, keyspace) !== undefined);
    const others = this.users.filter(({ name }) => !inFile.some((user) => user.name === name));
    const users = [
      ...describeKeyspaceRules(inFile, keyspace, ' in the acl-file'),
      ...describeKeyspaceRules(others, keyspace, ''),
    ];
    if (users.length === 0) return;
    const why =
      `the rules of users name the keyspace "${keyspace.name}", and would give them access to ` +
      `the next keyspace with its number: ${users.join(', ')}`;
    const how =
      inFile.length > 0
        ? 'in the acl-file of every node, and send ACL LOAD'
        : 'with ACL DELUSER or ACL SETUSER';
    throw badOption(why, `Nothing was changed. First remove these users or rules ${how}.`);
  }

  /**
   * Throws CONFIRMATION_REQUIRED if rules name a new keyspace whose number has been used before.
   * They may stem from a drop that was not checked, or from a file that had not been loaded.
   */
  refuseReuse(keyspace: NamedKeyspace): void {
    const users = this.listUsersOf(keyspace);
    if (users.length === 0) return;
    const why =
      `number ${keyspace.number} has been used before, and these existing users would get access ` +
      `to "${keyspace.name}": ${users.join(', ')}`;
    const fix =
      'Nothing was changed. Remove their rules, choose another number, or accept this with ' +
      '--force (?force=true over HTTP).';
    throw new KvorumError('CONFIRMATION_REQUIRED', why, fix);
  }

  rightsOf(name: string): Rights | undefined {
    return this.#accounts.get(name)?.rights;
  }

  /** The account of a connection that has not logged in. */
  get initialAccount(): Account {
    const account = this.#accounts.get(DEFAULT_USER);
    return account?.user?.isOn && account.user.isOpen ? account : this.anonymous;
  }

  /** Number of logins rejected since startup, for any reason. */
  get failedLogins(): number {
    return this.#failedLogins;
  }

  /** Whether the user `default` accepts any password, as in a Redis server without a password. */
  get isOpen(): boolean {
    return this.#accounts.get(DEFAULT_USER)?.user?.isOpen === true;
  }

  /**
   * Returns the account of the first valid entry in `candidates`. An HTTP header can be parsed in
   * several ways, which together count as one attempt. Returns undefined if every candidate has a
   * wrong password or names a disabled or unknown user. Rejects with OVERLOADED if there are too
   * many concurrent attempts.
   */
  login(
    candidates: readonly [Credentials, ...Credentials[]],
    loginSource: LoginSource,
  ): Account | Promise<Account | undefined> {
    for (const { name, password } of candidates) {
      const account = this.#accounts.get(name);
      const user = account?.user;
      if (account === undefined || !user?.isOn) continue;
      if (user.isOpen || this.passwords.isKnown(password, user.secrets)) return account;
    }
    return this.#loginSlowly(candidates, loginSource);
  }

  async #loginSlowly(
    candidates: readonly [Credentials, ...Credentials[]],
    loginSource: LoginSource,
  ): Promise<Account | undefined> {
    const { clock, log } = this.#dependencies;
    const waitMs = this.#failed.reserveCheck(loginSource.host, clock.monotonicMs());
    if (waitMs === undefined) {
      this.#failedLogins += 1;
      const why = `too many failed logins from ${loginSource.host}`;
      throw new KvorumError('OVERLOADED', why, 'Try again in a few seconds.');
    }
    if (waitMs > 0) await sleep(clock, waitMs);
    for (const { name, password } of candidates) {
      const secret = await this.passwords.findMatchingSecret(
        password,
        this.findUser(name)?.secrets ?? [],
      );
      // The user may have changed during the password check.
      const account = this.#accounts.get(name);
      const { isOn = false, secrets = [] } = account?.user ?? {};
      if (isOn && secret !== undefined && secrets.includes(secret)) return account;
    }
    this.#failedLogins += 1;
    const failures = this.#failed.add(loginSource.host, clock.monotonicMs());
    const [{ name }] = candidates;
    const client = loginSource.describe();
    this.denials.add({
      reason: 'auth',
      context: 'toplevel',
      object: loginSource.way,
      name,
      client,
    });
    // An unknown user name is not logged, because it may be a password typed into the wrong field.
    const user = this.#accounts.has(name) ? printable(name) : undefined;
    log.warn('login failed', { user, from: loginSource.client, way: loginSource.way, failures });
    return undefined;
  }

  /**
   * Changes or creates a user on all nodes; `words` are the rules of ACL SETUSER. Rejects with
   * RuleError or OVERLOADED.
   */
  async setUser(name: string, words: readonly string[]): Promise<ChangeOutcome> {
    const { catalog } = this.#dependencies;
    const { secrets = [] } = this.findUser(name) ?? {};
    const secretWords = await hashPasswordRules(words, secrets, this.passwords);
    applyAclRules(this.findUser(name) ?? newUser(name), secretWords, catalog);
    return await this.#changeUsers((records) => {
      const own = records.filter((each) => each.name === name);
      const before = effectiveUsers(this.#settings.users, own).get(name) ?? newUser(name);
      return withRecord(records, toRecord(applyAclRules(before, secretWords, catalog)));
    });
  }

  /** Defines these users on all nodes, in one change. Rejects with BAD_OPTION. */
  async replaceUsers(users: readonly User[]): Promise<ChangeOutcome> {
    return await this.#changeUsers((decided) => users.map(toRecord).reduce(withRecord, decided));
  }

  /** Whether the user's current definition comes from this node's password-file or acl-file. */
  isConfigured(name: string): boolean {
    return (
      this.#settings.users.some((user) => user.name === name) && !this.overruled.includes(name)
    );
  }

  /** Whether the cluster has deleted a user with this name, and has not created it again. */
  isDeleted(name: string): boolean {
    return this.#decided.some((record) => record.name === name && record.rules === undefined);
  }

  /** Deletes users on all nodes. */
  async deleteUsers(names: readonly string[]): Promise<ChangeOutcome> {
    return await this.#changeUsers((decided) => {
      return names.reduce((records, name) => withRecord(records, { name }), decided);
    });
  }

  /** Logs an administrative action with the user and the client address. */
  logAdminAction({ account, remoteAddress }: Actor, what: string): void {
    const user = printable(account.name);
    this.#dependencies.log.info('admin act', { user, from: remoteAddress, what: printable(what) });
  }
}

function usersOf({ users, changes }: UserSettings, decided: readonly UserRecord[]) {
  return effectiveUsers(users, overwriteRecords(decided, changes));
}

function describeKeyspaceRules(users: readonly User[], keyspace: NamedKeyspace, place: string) {
  return users.flatMap((user) => {
    const rule = findKeyspaceRule(user, keyspace);
    return rule === undefined ? [] : printable(`${user.name} (${rule}${place})`);
  });
}

/** Throws BAD_OPTION if the files would undo revocations for these users. */
function refuseRevivals(names: readonly string[]): void {
  if (names.length === 0) return;
  const why =
    'the files would bring back a deleted user, or a revoked password or right, of: ' +
    printable(names.join(', '));
  const fix =
    'Nothing was changed. Update or remove these users in the files. To undo a revocation, use ' +
    'ACL SETUSER.';
  throw badOption(why, fix);
}

function withRecord(records: readonly UserRecord[], record: UserRecord): readonly UserRecord[] {
  const index = records.findIndex(({ name }) => name === record.name);
  return index < 0 ? [...records, record] : records.with(index, record);
}

/** Returns `records` if they fit the size limit; otherwise throws BAD_OPTION. */
function checkSizeLimit(records: readonly UserRecord[]): readonly UserRecord[] {
  const bytes = countRuleBytes(records);
  if (bytes <= DEFINITIONS_BYTES_MAX) return records;
  const fix = 'Delete unused users, or let several applications share one user.';
  throw new KvorumError(
    'BAD_OPTION',
    `the user definitions are too large: ${bytes} bytes in total`,
    fix,
  );
}
