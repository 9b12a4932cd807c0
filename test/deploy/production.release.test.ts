// Runs every command of docs/operating/production.md, and the steps that `kvorum init` prints, on
// separate machines that have only Node.js and the packed package.

import { deepEqual, doesNotMatch, equal, match, notEqual, ok, rejects } from 'node:assert/strict';
import { dirname } from 'node:path';
import { type TestContext, test } from 'node:test';
import { installPackage } from '../support/install-package.ts';
import { type Machine, MachineLab } from '../support/network/machine-lab.ts';
import { LOGIN, readBlocks, untilHealthy, untilPrinted } from '../support/network/manual-steps.ts';
import { requires, toolPath } from '../support/tools.ts';

const TOOLS = requires(
  'process namespaces',
  'oldestNode',
  'curl',
  'nft',
  'openssl',
  'prometheus',
  'redis-cli',
  'systemd-analyze',
);

test('from the package to production', TOOLS, async (t) => {
  const packed = `'${dirname(await installPackage(t))}'/kvorum-*.tgz`;
  const install = `cp ${packed} .\n${readBlocks('production.md')[0]}`;
  await t.test('the page, on the oldest Node.js', (t) => followPage(t, install));
  await t.test('the printed steps, with host names and IPv6', (t) => followOutput(t, install));
});

async function followPage(t: TestContext, install: string): Promise<void> {
  const blocks = readBlocks('production.md').slice(1);
  const next = () => blocks.shift() ?? 'false';
  const lab = await MachineLab.open(t, toolPath('oldestNode'));
  const add = (address: string) => lab.add(address, [`${address}/16`]);
  const admin = await add('198.18.1.1');
  const stranger = await add('198.18.2.1');
  const servers = [await add('198.18.0.1'), await add('198.18.0.2'), await add('198.18.0.3')];
  for (const machine of [admin, ...servers]) await machine.run(install);
  doesNotMatch(await admin.run(`exec 2>&1\n${next()}`), /warning|note/i);

  const firewall = next();
  const startService = next();
  const startNode = firewall + startService;
  for (const server of servers) await server.run(startNode);
  await stranger.run(
    'mkdir -p node/data && touch node/kvorum.service && echo kept > node/data/file',
  );
  await rejects(stranger.run(startService), /omitting directory/);
  equal(await stranger.run('cat node/data/file'), 'kept\n');
  await untilHealthy(admin, 3);
  match(await admin.run(next()), /^OK/m);
  for (const port of [7001, 8001, 9001, 10001, 11001]) {
    const connect = `: > /dev/tcp/198.18.0.1/${port}`;
    await servers[1]?.run(connect);
    await rejects(stranger.run(connect), /Connection refused/);
    if (port === 9001) await rejects(admin.run(connect), /Connection refused/);
    else await admin.run(connect);
  }

  equal(await admin.run(next()), 'OK\n');
  await untilScraped(admin, 3);
  match(await admin.run('curl -s 127.0.0.1:9090/api/v1/rules'), /KvorumKeysRefused/);

  await admin.run(LOGIN + next());
  await untilPrinted(admin, 'kvorum restore /var/lib/kvorum-backup --check && echo ok', /^ok$/m);
  match(await admin.run(LOGIN + next()), /^hello$/m);

  const fourth = await add('198.18.0.4');
  await admin.run(LOGIN + next());
  await fourth.run(install + startNode);
  await untilHealthy(admin, 4);
  await untilScraped(admin, 4);
  deepEqual(blocks, []);

  const readSerial = 'openssl x509 -noout -serial';
  const oldSerial = await admin.run(`${readSerial} < cluster/n4/node.pem`);
  await admin.run(readBlocks('tls.md', 'Renewing').join(''));
  const serial = await admin.run(`${readSerial} < cluster/n4/node.pem`);
  notEqual(serial, oldSerial);
  const served = `openssl s_client -connect 198.18.0.4:7001 </dev/null | ${readSerial}`;
  await untilPrinted(admin, served, new RegExp(serial));

  await fourth.run('systemctl restart kvorum');
  await untilPrinted(admin, `${LOGIN}kvorum get greeting --url 198.18.0.4:7001`, /^hello$/m);
  for (const server of [...servers, fourth]) {
    doesNotMatch(await server.run('cat /var/log/kvorum.log'), /"level":"(error|fatal)"/);
  }
}

/** A single server grows to three, of which the last has two processes. */
async function followOutput(t: TestContext, install: string): Promise<void> {
  const lab = await MachineLab.open(t, process.execPath);
  const add = async (name: string, number: number) => {
    const machine = await lab.add(name, [`198.18.0.${number}/24`, `2001:2::${number}/64`]);
    // On Debian, a machine's own name resolves to a loopback address.
    const hosts = '198.18.0.1 a.test\n198.18.0.3 c.test'.replace(`198.18.0.${number}`, '127.0.1.1');
    await machine.run(`echo '${hosts}' > /etc/hosts\n${install}`);
    return machine;
  };
  const admin = await add('admin', 9);
  for (const [index, host] of ['a.test', '[2001:2::2]', 'c.test'].entries()) {
    const server = await add(host, index + 1);
    const flag = index === 0 ? '--hosts' : '--add';
    const output = await admin.run(`kvorum init ${flag} '${host}@east/r${index}' --out cluster`);
    const [copy, start] = output.match(/(^ {2}.*\n)+/gm) ?? [];
    ok(copy && start, output);
    match(output, /kvorum start --config \S+ --data \/var\/lib\/kvorum$/m);
    await admin.run(copy);
    if (index === 2) await server.run("sed -i '1i processes = 2' n3/kvorum.toml");
    await server.run(start);
    await untilHealthy(admin, index === 2 ? 4 : index + 1);
    if (index === 0) await admin.run(`${LOGIN}kvorum put greeting hello`);
    match(await admin.run(`${LOGIN}kvorum get greeting --url 'rediss://${host}:7001'`), /^hello$/m);
    // A process is a member before it serves, and its machine is not ready until then.
    const probe = `curl -fg --cacert cluster/ca.pem 'https://${host}:8001/readyz'`;
    await untilPrinted(admin, probe, /"isReady":true/);
  }
  // The cluster is healthy already while the third server gets its copies.
  await untilPrinted(admin, `${LOGIN}kvorum keyspace list`, /default +3 +2 +2/);
}

function untilScraped(admin: Machine, nodes: number): Promise<void> {
  const query = "curl -s '127.0.0.1:9090/api/v1/query?query=sum(kvorum_serving)'";
  return untilPrinted(admin, query, new RegExp(`,"${nodes}"]`));
}
