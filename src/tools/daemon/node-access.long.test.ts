// Tests users from ACL files and from ACL SETUSER across restarts: the latest change wins. The
// nodes have real files and data directories, while the cluster's user records are kept in a
// variable.

import { deepEqual, equal, match, rejects } from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { until } from '../../../test/support/until.ts';
import { openNodeDisk } from '../../base/host/disk/node-disk.ts';
import type { Log } from '../../base/host/host.ts';
import { nodeClock } from '../../base/host/node-clock.ts';
import { silentLog } from '../../base/host/node-log.ts';
import { type Address, UUID_BYTES, uuidFromBytes } from '../../base/ids.ts';
import type { ChangeOutcome } from '../../cluster/node/control/members/member-changes.ts';
import type { Node } from '../../cluster/node/node.ts';
import { rulesOf, type User, type UserRecord } from '../../parts/access/user.ts';
import { writeAddressRecord } from '../../parts/storage/open-engine.ts';
import type { AccessControl } from '../../redis/auth/access-control.ts';
import { tokenHash } from '../../redis/auth/passwords.ts';
import type { NodeConfig } from '../config/node-config.ts';
import { readSavedUsers } from '../config/saved-users.ts';
import { createAccessControl, openAccessControl } from './node-access.ts';

const VISITOR = { host: '127.0.0.1', client: '127.0.0.1:1', way: 'AUTH', describe: () => '' };
const hashed = (password: string) => `#${tokenHash(password)}`;

class Cluster {
  hasMajority = true;
  /** Whether a starting node has the current records on its disk. */
  hasStoredRecords = false;
  /** The value of KVORUM_PASSWORD. */
  password: string | undefined;
  passwordFile: string | undefined;
  security: { tls?: { clientCa?: string }; isTlsRequired?: boolean; isOpen?: boolean } = {};
  /** The reasons of the warnings that the nodes have logged. */
  readonly warnings: string[] = [];
  readonly #directory = mkdtempSync(join(tmpdir(), 'kvorum-users-'));
  readonly #nodes = new Map<string, AccessControl>();
  #records: readonly UserRecord[] = [];

  constructor(t: TestContext) {
    t.after(() => rmSync(this.#directory, { recursive: true }));
  }

  path(...names: string[]): string {
    return join(this.#directory, ...names);
  }

  /** Starts or restarts a node with this ACL file, which all nodes share. */
  async start(name: string, lines: string, host = '127.0.0.1'): Promise<AccessControl> {
    writeFileSync(this.path('users.acl'), lines);
    mkdirSync(this.path(name), { recursive: true });
    const config = {
      users: {
        aclFile: this.path('users.acl'),
        password: this.password,
        passwordFile: this.passwordFile,
      },
      dataDirectory: this.path(name),
      clientBind: `${host}:1`,
      httpBind: `${host}:2`,
      peerBind: '127.0.0.1:3',
      security: this.security,
    } as NodeConfig;
    const node = { members: { changeUsers: this.#changeUsers } } as Node;
    const clock = nodeClock();
    const hurried = { ...clock, after: (_: number, run: () => void) => clock.after(1, run) };
    const log: Log = { ...silentLog, warn: (_, fields) => this.warnings.push(`${fields?.why}`) };
    const parts = { clock: hurried, log, running: () => node };
    const access = this.hasStoredRecords
      ? await createAccessControl(config, parts, {
          decided: this.#records,
          saved: await readSavedUsers(config.dataDirectory),
        })
      : await openAccessControl(config, parts);
    this.#nodes.set(name, access);
    access.follow(this.#records);
    await access.publishSettings();
    return access;
  }

  /** Marks the directory of a node as `kvorum clone` does. */
  async clone(name: string): Promise<void> {
    const clonedAs = uuidFromBytes(Buffer.alloc(UUID_BYTES, 1));
    const record = { peerAddress: '127.0.0.1:3' as Address, configured: [], clonedAs };
    await writeAddressRecord(await openNodeDisk(this.path(name)), record);
  }

  /** Writes the password file, which all nodes share. */
  writePassword(password: string): void {
    this.passwordFile = this.path('password');
    writeFileSync(this.passwordFile, password);
  }

  readonly #changeUsers: Node['members']['changeUsers'] = async (
    change,
  ): Promise<ChangeOutcome> => {
    if (!this.hasMajority) return { kind: 'no-majority', voters: [], needed: 2 };
    this.#records = change(this.#records);
    for (const access of this.#nodes.values()) access.follow(this.#records);
    return { kind: 'decided', topology: Buffer.alloc(0) };
  };
}

/** Returns which of the passwords `one`, `two` and `three` the user can log in with. */
function validPasswords(access: AccessControl, name: string): string[] {
  const { secrets = [], isOn = false } = access.findUser(name) ?? {};
  return ['one', 'two', 'three'].filter((each) => isOn && secrets.includes(tokenHash(each)));
}

test('ACL SETUSER survives a restart, but not a change of the user in the file', async (t) => {
  const cluster = new Cluster(t);
  let n1 = await cluster.start('n1', 'user app on >one ~* +get');
  await n1.setUser('app', ['+set']);
  await n1.setUser('other', ['on', hashed('one')]);
  n1 = await cluster.start(
    'n1',
    '# The same user.\r\nuser  app on >one ~* +GET\r\nuser new on\r\n',
  );
  equal(n1.rightsOf('app')?.allows('set'), true);
  deepEqual(n1.overruled, ['app']);

  n1 = await cluster.start('n1', 'user app on >two ~* +get');
  equal(n1.rightsOf('app')?.allows('set'), false);
  equal((await n1.login([{ name: 'app', password: 'two' }], VISITOR))?.name, 'app');
  deepEqual(n1.overruled, []);
  deepEqual(validPasswords(n1, 'other'), ['one']);
  equal(readFileSync(cluster.path('n1', 'users'), 'utf8').includes('two"'), false);
});

test('a changed user removed from the file is gone on all nodes, and can return', async (t) => {
  const cluster = new Cluster(t);
  const line = `user app on ${hashed('one')}`;
  const n2 = await cluster.start('n2', line);
  await (await cluster.start('n1', line)).setUser('app', [hashed('two')]);
  equal((await cluster.start('n1', '')).findUser('app'), undefined);
  equal(n2.findUser('app'), undefined);
  equal((await cluster.start('wiped', '')).findUser('app'), undefined);
  await cluster.start('n1', line);
  deepEqual(validPasswords(n2, 'app'), ['one']);
});

test('a node that returns with an outdated file changes nothing', async (t) => {
  const cluster = new Cluster(t);
  const line = `user app on ${hashed('one')}`;
  await cluster.start('n2', line);
  const n1 = await cluster.start('n1', line);
  await n1.deleteUsers(['app']);
  equal((await cluster.start('n2', line)).findUser('app'), undefined);
  equal((await cluster.start('new', line)).findUser('app'), undefined);
});

test('an outdated file keeps nothing that was revoked in the file of another node', async (t) => {
  const cluster = new Cluster(t);
  const outdated = `user app on ${hashed('one')}\nuser gone on ${hashed('one')}`;
  await cluster.start('n2', outdated);
  const n1 = await cluster.start('n1', outdated);
  writeFileSync(cluster.path('users.acl'), `user app on ${hashed('two')}`);
  await n1.reload();
  for (const name of ['n2', 'new']) {
    const node = await cluster.start(name, outdated);
    deepEqual([validPasswords(node, 'app'), node.findUser('gone')], [['two'], undefined], name);
  }
});

const ONE = hashed('one');
const TWO = hashed('two');

for (const [line, revocation, edit, expected] of [
  [`on ${ONE}`, `resetpass ${TWO}`, '+get', `on ${TWO} resetchannels -@all +get`],
  ['on nopass', ONE, '+get', `on ${ONE} resetchannels -@all +get`],
  ['on', 'off', ONE, `off ${ONE} resetchannels -@all`],
  ['+get +set', '-set', '+ttl', 'off resetchannels -@all +get +ttl -set'],
  ['+@all', '-flushall', '-keys', 'off resetchannels +@all -keys -flushall'],
  ['+@all', '-@all +get', '-keys', 'off resetchannels -@all +get -keys'],
  ['~a ~b', 'resetkeys ~a %R~b', '~c', 'off ~a ~c resetchannels -@all'],
  ['~* &*', 'resetkeys ~a resetchannels', 'on', 'on ~a resetchannels -@all'],
  ['db=0,2', 'db=0', 'on', 'on resetchannels db=0 -@all'],
  ['(~a +get)', 'clearselectors', 'on', 'on resetchannels -@all'],
] as const) {
  const title = revocation.replace(/#\w+/, '#hash');
  test(`neither ACL LOAD nor an edit of the line undoes "${title}"`, async (t) => {
    const cluster = new Cluster(t);
    let n1 = await cluster.start('n1', `user app ${line}`);
    await n1.setUser('app', revocation.split(' '));
    const revoked = n1.findUser('app');
    await rejects(n1.reload(), /would bring back .* of: app$/);
    deepEqual(n1.findUser('app'), revoked);
    n1 = await cluster.start('n1', `user app ${line} ${edit}`);
    equal(rulesOf(n1.findUser('app') as User), expected);
  });
}

test('a deleted user returns from its line only with a new password', async (t) => {
  const cluster = new Cluster(t);
  const n1 = await cluster.start('n1', `user app on ${ONE}`);
  await n1.deleteUsers(['app']);
  await rejects(n1.reload(), /would bring back .* of: app$/);
  equal((await cluster.start('n1', `user app on ${ONE} +get`)).findUser('app'), undefined);
  deepEqual(validPasswords(await cluster.start('n1', `user app on ${TWO}`), 'app'), ['two']);
});

test('a password does not seem revoked because another node has salted it', async (t) => {
  const cluster = new Cluster(t);
  cluster.hasStoredRecords = true;
  const n1 = await cluster.start('n1', 'user default on >old >new');
  const n2 = await cluster.start('n2', 'user default on >old >new');
  await cluster.start('n3', 'user default on >old >new');
  await n1.setUser('default', ['+get']);
  await n2.reload();
  deepEqual(await listLogins(await cluster.start('n3', 'user default on >new')), ['new']);
  deepEqual((await cluster.start('n1', 'user default on >new')).overruled, []);
});

test('a password is rotated without a moment in which the new one fails', async (t) => {
  const cluster = new Cluster(t);
  const line = (password: string) => `user default on ${hashed(password)} ~* +@all`;
  const n1 = await cluster.start('n1', line('one'));
  const n2 = await cluster.start('n2', line('one'));
  await n1.setUser('default', [hashed('two')]);
  deepEqual(validPasswords(n2, 'default'), ['one', 'two']);
  writeFileSync(cluster.path('users.acl'), line('two'));
  await n1.reload();
  for (const node of [n1, n2]) deepEqual(validPasswords(node, 'default'), ['two']);
  deepEqual(validPasswords(await cluster.start('n2', line('two')), 'default'), ['two']);
});

test('a new password ends a lock-out locally at once, elsewhere with a majority', async (t) => {
  const cluster = new Cluster(t);
  const n2 = await cluster.start('n2', '');
  await (await cluster.start('n1', '')).setUser('default', ['reset']);
  cluster.hasMajority = false;
  const n1 = await cluster.start('n1', `user default on ${hashed('three')} ~* +@all`);
  deepEqual(validPasswords(n1, 'default'), ['three']);
  deepEqual(validPasswords(n2, 'default'), []);
  cluster.hasMajority = true;
  // The pending change does not undo a later ACL SETUSER.
  await n1.setUser('default', [hashed('one')]);
  await n1.publishSettings();
  deepEqual(validPasswords(n2, 'default'), ['one', 'three']);

  cluster.hasMajority = false;
  await cluster.start('n1', `user default on ${hashed('two')} ~* +@all`);
  cluster.hasMajority = true;
  await until('the change is published', () => validPasswords(n2, 'default').join() === 'two');
});

test('removing default from the file never opens the cluster', async (t) => {
  const cluster = new Cluster(t);
  const line = `user default on ${hashed('one')} ~* &* +@all`;
  const exposed = await cluster.start('n2', line, '0.0.0.0');
  writeFileSync(cluster.path('users.acl'), '');
  await rejects(exposed.reload(), { code: 'BAD_OPTION' });
  equal(exposed.isOpen, false);
  await (await cluster.start('n1', line)).setUser('default', [hashed('two')]);
  deepEqual(validPasswords(await cluster.start('n1', ''), 'default'), ['one', 'two']);
});

for (const rules of [`on ${hashed('one')} ~* &* +@all`, 'off', 'on nopass ~* +get']) {
  test(`only a line opens a node on loopback whose default is ${rules.slice(0, 9)}`, async (t) => {
    const cluster = new Cluster(t);
    const n1 = await cluster.start('n1', `user default ${rules}\nuser app on`);
    const before = n1.findUser('default');
    for (const lines of ['', 'user app on']) {
      writeFileSync(cluster.path('users.acl'), lines);
      await rejects(n1.reload(), /has lost the user default/);
      deepEqual(n1.findUser('default'), before);
    }
    await cluster.start('n1', '');
    const restarted = await cluster.start('n1', '');
    deepEqual(restarted.findUser('default'), before);
    match(cluster.warnings.join(), /has lost the user default/);

    writeFileSync(cluster.path('users.acl'), 'user default on nopass ~* &* +@all');
    await restarted.reload();
    equal(restarted.initialAccount.mayAll, true);
    writeFileSync(cluster.path('users.acl'), '');
    await restarted.reload();
  });
}

test('a node warns of the hidden characters of its password, but not of others', async (t) => {
  const cluster = new Cluster(t);
  for (const password of ['two words\n', 'secret  \n', ' secret', 'secret\t']) {
    cluster.writePassword(password);
    await cluster.start('n1', '');
  }
  deepEqual(
    cluster.warnings.map((why) => /password has (.*), which is part of it/.exec(why)?.[1]),
    ['a space at its end', 'a space at its start', 'a tab (U+0009)'],
  );
});

test('ACL LOAD undoes a grant, and changes nothing if the file is wrong', async (t) => {
  const cluster = new Cluster(t);
  const n1 = await cluster.start('n1', `user app on ${hashed('one')}`);
  await n1.setUser('app', [hashed('two')]);
  await n1.reload();
  deepEqual(validPasswords(n1, 'app'), ['one']);
  writeFileSync(cluster.path('users.acl'), `user app on ${hashed('three')}\nuser b +gte`);
  await rejects(n1.reload(), /users.acl:2/);
  deepEqual(validPasswords(n1, 'app'), ['one']);
});

test('a corrupt file of saved users is replaced', async (t) => {
  const cluster = new Cluster(t);
  await (await cluster.start('n1', 'user app on')).setUser('app', [hashed('one')]);
  writeFileSync(cluster.path('n1', 'users'), '{"format":1,"users":[{"na');
  deepEqual(validPasswords(await cluster.start('n1', 'user app on'), 'app'), ['one']);
  equal((await cluster.start('n1', '')).findUser('app'), undefined);
});

test('a password present in both settings does not count as a change at restart', async (t) => {
  const cluster = new Cluster(t);
  cluster.password = 'one';
  const line = 'user default on >one ~* +@all';
  await (await cluster.start('n1', line)).setUser('default', ['-flushall']);
  equal((await cluster.start('n1', line)).rightsOf('default')?.allows('flushall'), false);
});

test('removing a password removes each of its hashes', async (t) => {
  const n1 = await new Cluster(t).start('n1', `user app on >one ${hashed('one')} ${hashed('two')}`);
  await n1.setUser('app', ['<one']);
  deepEqual(n1.findUser('app')?.secrets, [tokenHash('two')]);
});

async function listLogins(access: AccessControl): Promise<string[]> {
  const { secrets = [] } = access.findUser('default') ?? {};
  const logins = [];
  for (const password of ['old', 'new', 'third']) {
    if (await access.passwords.findMatchingSecret(password, secrets)) logins.push(password);
  }
  return logins;
}

for (const step of ['ACL LOAD', 'a restart']) {
  test(`an outdated password file undoes no rotation that has ended with ${step}`, async (t) => {
    const cluster = new Cluster(t);
    cluster.writePassword('old');
    let n1 = await cluster.start('n1', '');
    await n1.setUser('default', ['>new']);
    await n1.setUser('default', ['<old']);
    cluster.writePassword('new');
    await (step === 'ACL LOAD' ? n1.reload() : cluster.start('n1', ''));

    cluster.writePassword('old');
    await cluster.start('n1', 'user app on');
    n1 = await cluster.start('n1', '');
    await rejects(n1.reload(), /has a password that a rotation has retired/);
    deepEqual(await listLogins(n1), ['new']);

    await n1.setUser('default', ['>old']);
    await n1.reload();
    deepEqual(await listLogins(n1), ['old']);
  });
}

test('a password that only the file has changed is restored with the file', async (t) => {
  const cluster = new Cluster(t);
  cluster.writePassword('old');
  await (await cluster.start('n1', '')).setUser('default', ['>new']);
  for (const password of ['third', 'old']) {
    cluster.writePassword(password);
    deepEqual(await listLogins(await cluster.start('n1', '')), [password]);
  }
});

const SHOP = `user shop on ${hashed('secret')} ~shop:* +@all`;

for (const [original, clone, loss] of [
  [SHOP, '', /shop would be missing/],
  [SHOP, 'user shop on nopass ~shop:* +@all', /shop would need no password/],
  [`${SHOP}\nuser default off`, SHOP, /default would need no password/],
  ['user default on nopass ~public:* +get', '', /default would gain all permissions/],
] as const) {
  test(`a clone does not start if ${loss.source}, also after it has run`, async (t) => {
    const cluster = new Cluster(t);
    await cluster.start('n1', original);
    await cluster.clone('n1');
    for (let round = 0; round < 2; round++) {
      await rejects(cluster.start('n1', clone), loss);
      await cluster.start('n1', original);
    }
  });
}

test('a clone needs a password if its original has one, but not the same password', async (t) => {
  const cluster = new Cluster(t);
  cluster.password = 'production';
  await cluster.start('n1', '');
  await cluster.clone('n1');
  cluster.password = undefined;
  await rejects(cluster.start('n1', ''), /default would need no password/);
  cluster.password = 'test';
  await cluster.start('n1', '');
  cluster.password = undefined;
  writeFileSync(cluster.path('n1', 'users'), 'damaged');
  await rejects(cluster.start('n1', ''), /unreadable/);
});

test('a clone needs certificates or a password if its original has certificates', async (t) => {
  const cluster = new Cluster(t);
  await cluster.start('n1', '');
  cluster.security = { tls: { clientCa: 'clients.pem' } };
  await cluster.start('n1', '');
  await cluster.clone('n1');
  cluster.security = {};
  await rejects(cluster.start('n1', ''), /would need no certificate/);
  cluster.password = 'test';
  await cluster.start('n1', '');
});

test('a clone that other machines can reach needs the TLS of its original', async (t) => {
  const cluster = new Cluster(t);
  const start = (security: Cluster['security']) => {
    cluster.security = security;
    return cluster.start('n1', '', '10.0.0.1');
  };
  cluster.password = 'production';
  const original = { tls: { clientCa: 'clients.pem' }, isTlsRequired: true };
  await start({ ...original, isTlsRequired: false });
  await start(original);
  await cluster.clone('n1');
  await rejects(start({}), /could reach 10.0.0.1:1 without TLS/);
  await rejects(start({ ...original, isTlsRequired: false }), /without TLS/);
  await rejects(start({ ...original, tls: {} }), /without a client certificate/);
  await start(original);
  await start({ isOpen: true });
});

test('ACL LOAD removes a user from a clone for good', async (t) => {
  const cluster = new Cluster(t);
  await cluster.start('n1', SHOP);
  await cluster.clone('n1');
  const access = await cluster.start('n1', SHOP);
  writeFileSync(cluster.path('users.acl'), '');
  await access.reload();
  equal((await cluster.start('n1', '')).findUser('shop'), undefined);
});
