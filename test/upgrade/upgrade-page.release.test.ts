// Runs every command of docs/operating/upgrade.md on machines that the previous release has set up
// with `kvorum init`, and then the recipes for certificates of docs/operating/tls.md. Clients check
// meanwhile that no request fails.

import { deepEqual, doesNotMatch, equal, match, notEqual, ok, rejects } from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { dirname } from 'node:path';
import { type TestContext, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { PREVIOUS_RELEASE } from '../support/earlier-release.ts';
import { installPackage } from '../support/install-package.ts';
import { type Machine, MachineLab } from '../support/network/machine-lab.ts';
import { LOGIN, readBlocks, untilHealthy, untilPrinted } from '../support/network/manual-steps.ts';
import { requires, toolPath } from '../support/tools.ts';

const TOOLS = requires(
  'the git history',
  'process namespaces',
  'oldestNode',
  'curl',
  'haproxy',
  'openssl',
  'prometheus',
  'redis-cli',
  'systemd-analyze',
);
const ROOT = fileURLToPath(new URL('../..', import.meta.url));
const CLIENTS = fileURLToPath(new URL('counting-clients.ts', import.meta.url));
const HOSTS = ['198.18.0.1', '198.18.0.2', '198.18.0.3'];
const NEW_PACKAGE = 'kvorum.tgz';
const READ_PID = 'cat /run/kvorum.pid';
/** Starts HAProxy, or reloads it, with the current authorities. */
const LOAD_PROXY = `cp cluster/ca.pem proxy/
haproxy -D -f proxy/haproxy.cfg -p proxy/pid -sf $(cat proxy/pid)`;

const [
  LOOP = '',
  RESTART,
  PREPARE = '',
  UPGRADE,
  UPGRADE_ADMIN,
  HOLD,
  GO_BACK,
  FINISH,
  PACK = '',
  ...OTHER_BLOCKS
] = readBlocks('upgrade.md');

interface Site {
  readonly admin: Machine;
  readonly servers: readonly Machine[];
}

test('the upgrade page, on a cluster of the previous release', TOOLS, async (t) => {
  deepEqual(OTHER_BLOCKS, []);
  const project = await installPackage(t);
  const site = await installPreviousRelease(t);
  const { admin } = site;
  await admin.run('mkdir proxy\ncp cluster/haproxy.cfg proxy/');
  await admin.run(LOAD_PROXY);

  const useNewPackage = `cp '${dirname(project)}'/kvorum-*.tgz ${NEW_PACKAGE}\n`;
  const expectRelease = async (release: number) => {
    const login = '--cacert cluster/ca.pem -u default:$(cat cluster/password)';
    for (const host of HOSTS) {
      const query = `curl ${login} https://${host}:8001/v1/topology`;
      await untilPrinted(admin, query, new RegExp(`"release":${release}`));
    }
    await untilHealthy(admin, HOSTS.length);
  };

  await t.test('a damaged package stops no node', async () => {
    const pids = await runOnServers(site, READ_PID);
    await admin.run(`echo damaged > ${NEW_PACKAGE}`);
    await rejects(admin.run(LOOP + PREPARE + UPGRADE), /not in gzip format/);
    deepEqual(await runOnServers(site, READ_PID), pids);
  });
  await t.test('a held upgrade and the way back fail no request', async (t) => {
    await serveDuring(t, admin, async () => {
      await admin.run(useNewPackage + LOOP + PREPARE + HOLD);
      await untilPrinted(admin, `${LOGIN}kvorum status`, /is held open by n1, n2, n3/);
      await admin.run(`cp kvorum-*.tgz ${NEW_PACKAGE}\n${LOOP}${PREPARE}${GO_BACK}`);
    });
    await expectRelease(7);
  });
  await t.test('the upgrade fails no request', async (t) => {
    const script = useNewPackage + LOOP + PREPARE + HOLD + UPGRADE_ADMIN + FINISH;
    await serveDuring(t, admin, () => admin.run(script));
    await expectRelease(8);
    await untilPrinted(admin, 'curl -s 127.0.0.1:9090/api/v1/rules', /kvorum_condition/);
  });
  await t.test('a lost authority is replaced', (t) => replaceAuthority(t, site));
  await t.test('a rolling restart fails no request', async (t) => {
    const before = await runOnServers(site, READ_PID);
    await serveDuring(t, admin, () => admin.run(LOOP + RESTART));
    const after = await runOnServers(site, READ_PID);
    for (const [index, pid] of before.entries()) notEqual(after[index], pid);
  });
  await t.test('the proxy gets the checks of this release', async () => {
    await admin.run('rm cluster/haproxy.cfg\nkvorum init --renew --out cluster');
    match(await admin.run('cat cluster/haproxy.cfg'), /HEAD.*\/readyz/);
    await admin.run(`cp cluster/haproxy.cfg proxy/\n${LOAD_PROXY}`);
  });
  await t.test('a lost directory of init is replaced', async (t) => {
    const [server] = site.servers as [Machine];
    await admin.run(`rm -r cluster\nkvorum init --hosts ${HOSTS} --out cluster`);
    await server.run(`cp /etc/kvorum/{ca.pem,password,cluster.secret} '${admin.home}/cluster'`);
    await replaceAuthority(t, site);
    await server.run(`diff -r -x kvorum.* /etc/kvorum '${admin.home}/cluster/n1'`);
  });
  await t.test('the nodes run with the certificates of openssl', () => useOwnCertificates(site));
  await t.test('the data has survived, and no node has logged an error', async () => {
    equal(await admin.run(`${LOGIN}kvorum get greeting`), 'hello\n');
    for (const log of await runOnServers(site, 'cat /var/log/kvorum.log')) {
      doesNotMatch(log, /"level":"(error|fatal)"/);
    }
  });
});

/** Packs the release as the upgrade page says, and follows the production page with it. */
async function installPreviousRelease(t: TestContext): Promise<Site> {
  const lab = await MachineLab.open(t, toolPath('oldestNode'));
  const admin = await lab.add('admin', ['198.18.1.1/16']);
  ok(PACK.includes(PREVIOUS_RELEASE));
  const env = { ...process.env, npm_config_pack_destination: admin.home };
  await promisify(execFile)('sh', ['-ec', PACK], { cwd: ROOT, env });
  const servers: Machine[] = [];
  for (const host of HOSTS) servers.push(await lab.add(host, [`${host}/16`]));
  const site = { admin, servers };
  const [unpack = '', init, , start = '', greet = '', monitor, backUp] =
    readBlocks('production.md');
  await runOnServers(site, `cp '${admin.home}'/kvorum-*.tgz .\n${unpack}`);
  await admin.run(unpack + init);
  await runOnServers(site, start);
  await untilHealthy(admin, HOSTS.length);
  await admin.run(greet + monitor + backUp);
  return site;
}

async function replaceAuthority(t: TestContext, site: Site): Promise<void> {
  const { admin } = site;
  const [trustBoth, ...laterSteps] = readBlocks('tls.md', 'Replacing the authority');
  await admin.run('rm cluster/ca.key\ncp cluster/ca.pem old-ca.pem');
  await rejects(admin.run('kvorum init --renew --out cluster'), /replacing-the-authority/);
  await renewFiles(site, trustBoth + LOAD_PROXY);
  await serveDuring(t, admin, async () => {
    for (const step of laterSteps) await renewFiles(site, step);
  });
  await untilHealthy(admin, HOSTS.length);
  for (const host of HOSTS) {
    const probe = `curl --cacert old-ca.pem https://${host}:8001/readyz`;
    await rejects(admin.run(probe), /curl: \((35|60)\)/);
  }
  equal(await admin.run('grep -c BEGIN cluster/ca.pem'), '1\n');
  await admin.run('cmp cluster/haproxy.cfg proxy/haproxy.cfg');
}

/** Runs a script on the admin machine, and waits until every node has taken new files. */
async function renewFiles(site: Site, script: string): Promise<void> {
  const countRenewals = 'grep -c files-renewed /var/log/kvorum.log || true';
  const counts = await runOnServers(site, countRenewals);
  await site.admin.run(script);
  for (const [index, server] of site.servers.entries()) {
    await untilPrinted(server, countRenewals, new RegExp(`^${Number(counts[index]) + 1}\n`));
  }
}

async function useOwnCertificates(site: Site): Promise<void> {
  const { admin, servers } = site;
  await admin.run(readBlocks('tls.md', 'Your own certificates').join(''));
  await admin.run('openssl verify -x509_strict -CAfile ca.pem n?.pem\ncp ca.pem cluster/');
  await runOnServers(site, 'systemctl stop kvorum');
  for (const [index, server] of servers.entries()) {
    await server.run(`cd '${admin.home}'
      cp ca.pem /etc/kvorum/
      cp n${index + 1}.pem /etc/kvorum/node.pem
      install -o kvorum -m 600 n${index + 1}.key /etc/kvorum/node.key
      sed -i '1i tls-key = "node.key"' /etc/kvorum/kvorum.toml
      kvorum config check /etc/kvorum/kvorum.toml
      systemctl start kvorum`);
  }
  await untilHealthy(admin, HOSTS.length);
}

/** Runs counting-clients.ts from before the action until after it. */
async function serveDuring(t: TestContext, admin: Machine, action: () => Promise<unknown>) {
  await admin.run('rm -f started stop');
  const clients = admin.run(`node '${CLIENTS}' ${HOSTS.join(' ')}`);
  const acting = untilPrinted(admin, 'ls', /^started$/m)
    .then(action)
    .finally(() => admin.run('touch stop'));
  // The next step must not begin while either still runs.
  await Promise.allSettled([clients, acting]);
  t.diagnostic(await clients);
  await acting;
}

function runOnServers({ servers }: Site, script: string): Promise<string[]> {
  return Promise.all(servers.map((server) => server.run(script)));
}
