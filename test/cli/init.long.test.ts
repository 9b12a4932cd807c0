// Runs a cluster from the folders of `kvorum init`, with clients that verify its certificates.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { cp, mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { promisify } from 'node:util';
import { Redis } from 'ioredis';
import { HTTP_OFFSET } from '../../src/tools/config/member-list.ts';
import { PROGRAM, READY_MS_MAX, runKvorum } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { requires, type Tool, toolPath } from '../support/tools.ts';
import { until } from '../support/until.ts';

const PYTHON_CLIENT = `
import redis, socket, ssl, sys
host, port, ca, password = sys.argv[1:]
context = ssl.create_default_context(cafile=ca)
context.verify_flags |= ssl.VERIFY_X509_STRICT
context.wrap_socket(socket.create_connection((host, port)), server_hostname=host).close()
client = redis.Redis(host, int(port), password=password, ssl=True, ssl_ca_certs=ca,
                     ssl_check_hostname=True)
print(client.get('greeting').decode())`;
const TOOLS = requires('linux', 'bash', 'curl', 'redis-cli', 'redis-py');

test('a cluster from kvorum init', TOOLS, async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'kvorum-init-'));
  const nodes: ChildProcess[] = [];
  t.after(async () => {
    const killed = nodes.filter((node) => node.kill('SIGKILL'));
    await Promise.all(killed.map((node) => once(node, 'close')));
    await rm(root, { recursive: true });
  });
  const out = join(root, "Ann's $cluster");
  const init = async (...flags: readonly string[]) => {
    const { code, stdout, stderr } = await runKvorum(['init', '--out', out, ...flags]);
    equal(code, 0, stderr);
    return stdout;
  };
  const start = async (folder: string) => {
    const args = [PROGRAM, 'start', '--config', join(folder, 'kvorum.toml'), '--stop-with-parent'];
    const node = spawn(process.execPath, args, {
      cwd: '/',
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    });
    nodes.push(node);
    let output = '';
    for (const stream of [node.stdout, node.stderr]) {
      stream?.on('data', (chunk) => {
        output += chunk;
      });
    }
    const hasStarted = () => /^ready /m.test(output) || node.exitCode !== null;
    await until(`${folder} starts`, hasStarted, { msMax: READY_MS_MAX });
    equal(node.exitCode, null, output);
  };

  const port = await freePorts(1);
  const hosts = ['localhost', '127.0.0.2'];
  const steps = await init('--hosts', hosts.map((host) => `${host}:${port}`).join());
  const caFile = join(out, 'ca.pem');
  const ca = await readFile(caFile);
  const password = (await readFile(join(out, 'password'), 'utf8')).trim();
  ok(!steps.includes(password));
  const [loadVariables] = /^ {2}\. .*/m.exec(steps) ?? [];
  const administer = (command: string) => {
    return run('bash', '-ec', `${loadVariables}; "$@" ${command}`, '', process.execPath, PROGRAM);
  };
  await Promise.all(['n1', 'n2'].map((name) => start(join(out, name))));
  await administer('put greeting hello');

  await t.test('strict clients accept a host name and an address', async () => {
    for (const host of hosts) {
      const redisFlags = ['-h', host, '-p', `${port}`, '--tls', '--cacert', caFile];
      equal(await run('redis-cli', ...redisFlags, '-a', password, 'GET', 'greeting'), 'hello\n');
      match(await run('redis-cli', ...redisFlags, 'GET', 'greeting'), /NOAUTH/);
      equal(
        await run('redis-py', '-c', PYTHON_CLIENT, host, `${port}`, caFile, password),
        'hello\n',
      );
      const curlFlags = ['--noproxy', '*', '--cacert', caFile, '-u', `default:${password}`];
      const url = `https://${host}:${port + HTTP_OFFSET}/metrics`;
      match(await run('curl', ...curlFlags, url), /^kvorum_serving\S* 1$/m);
    }
  });

  await t.test('nodes take renewed certificates while a client keeps writing', async (t) => {
    const [url = ''] = /rediss:\S+/.exec(steps) ?? [];
    const client = new Redis(url.replace('PASSWORD', password), {
      tls: { ca },
      retryStrategy: null,
    });
    t.after(() => client.disconnect());
    const readServed = () => Promise.all(hosts.map((host) => readSerialNumber(host, port, ca)));
    const old = await readServed();
    let count = await client.incr('counter');
    await init('--renew');
    const isRenewed = async () => {
      const counts = await Promise.all(Array.from({ length: 50 }, () => client.incr('counter')));
      count += counts.length;
      equal(counts.at(-1), count);
      return (await readServed()).every((serial) => !old.includes(serial));
    };
    await until('all nodes serve new certificates', isRenewed, { everyMs: 200 });
    const files = await Promise.all(
      ['n1', 'n2'].map((name) => readFile(join(out, name, 'node.pem'))),
    );
    deepEqual(
      await readServed(),
      files.map((pem) => new X509Certificate(pem).serialNumber),
    );
    equal(await client.incr('counter'), count + 1);
  });

  await t.test('a further node joins from a copy of its folder', async () => {
    const [{ folder }] = JSON.parse(await init('--add', `127.0.0.3:${port}`, '--json')).nodes;
    const copy = join(root, 'another place');
    await cp(folder, copy, { recursive: true });
    await rm(folder, { recursive: true });
    await start(copy);
    equal((await administer(`get greeting --url rediss://127.0.0.3:${port}`)).trim(), 'hello');
  });

  await t.test('the commands of admin.env work while the first node is frozen', async () => {
    nodes[0]?.kill('SIGSTOP');
    match(await administer('keyspace list'), /\bdefault\b/);
  });
});

async function run(tool: Tool, ...args: readonly string[]): Promise<string> {
  return (await promisify(execFile)(toolPath(tool), args, { timeout: 60_000 })).stdout;
}

async function readSerialNumber(host: string, port: number, ca: Buffer): Promise<string> {
  const socket = connect({ host, port, ca });
  await once(socket, 'secureConnect');
  const { serialNumber } = socket.getPeerCertificate();
  socket.destroy();
  return serialNumber;
}
