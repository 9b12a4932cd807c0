// Runs real Sentinel clients in PHP, Ruby, Python and Node.js side by side, while the master is
// killed, restarts, is frozen and resumes. redis/services/sentinel/sentinel-clients.test.ts
// sends the commands of the clients for .NET and Java.

import { equal, match } from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { SENTINEL_OFFSET } from '../../src/tools/config/sentinel-config.ts';
import { type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { installLibraries } from '../support/install-libraries.ts';
import { type Clients, expectMaster, send } from '../support/sentinel/sentinel-checks.ts';
import {
  type ClientSetup,
  retryRoundTrip,
  SENTINEL_CLIENTS,
  type SentinelClient,
  startProgram,
} from '../support/sentinel/sentinel-clients.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';

const NAME = 'jobs';
const PASSWORD = 'the-password-of-the-sentinel-test';
/** A client without a timeout waits forever if a sentinel sends it to the frozen node. */
const OPTIONS = { ...requires('redis-py', 'redis-rb', 'predis'), timeout: 240_000 };

type Library = keyof typeof SENTINEL_CLIENTS;

/** On their defaults, these libraries wait for a frozen server, as they do with Redis. */
const WITHOUT_TIMEOUT: readonly Library[] = ['ioredis', 'redis-py', 'Predis'];
const WITH_TIMEOUT: readonly Library[] = ['node-redis', 'redis-rb'];

test('clients follow a kill, a freeze and the return of the master', OPTIONS, async (t) => {
  const bullmqScript = join(installLibraries(t), 'jobs/bullmq-sentinel.js');
  const flags = ['--sentinel-names', `cache,${NAME}`, '--sentinel-no-auth'];
  const cluster = await startCluster({ nodes: 3, flags, env: { KVORUM_PASSWORD: PASSWORD } });
  const opened: SentinelClient[] = [];
  t.after(async () => {
    await Promise.all([...opened.map((client) => client.close()), cluster.stop()]);
  });
  const [first, second, third] = cluster.nodes as [RunningNode, RunningNode, RunningNode];
  const ports = [third, second, first].map(({ port }) => port + SENTINEL_OFFSET);
  const defaults: ClientSetup = { name: NAME, password: PASSWORD, ports, hasTimeouts: false };
  const connect = (libraries: readonly Library[], label: string, setup = defaults): Clients => {
    const clients: Clients = {};
    for (const library of libraries)
      clients[`${library}:${label}`] = SENTINEL_CLIENTS[library](setup);
    opened.push(...Object.values(clients));
    return clients;
  };
  await untilNamed(first, cluster.nodes);
  const waiting = connect(WITHOUT_TIMEOUT, 'defaults');
  const switching = {
    ...connect(WITH_TIMEOUT, 'defaults'),
    // The first sentinel of these clients is the first master.
    ...connect(WITHOUT_TIMEOUT, 'timeouts', {
      ...defaults,
      ports: ports.toReversed(),
      hasTimeouts: true,
    }),
  };
  // BullMQ knows only the first node, and must discover the other sentinels.
  const bullmq = startProgram(process.execPath, bullmqScript, { ...defaults, ports: [first.port] });
  opened.push(bullmq);
  const all = { ...waiting, ...switching, bullmq };
  await expectMaster(all, first, 'started');

  await cluster.kill(0);
  await expectSwitch(all, second, 'killed');
  await cluster.restart(0);
  await untilNamed(second, cluster.nodes);
  await expectMaster(all, second, 'restarted');

  process.kill(second.pid as number, 'SIGSTOP');
  const stalled = Object.entries(waiting).map(async ([name, client]) => {
    match(await retryRoundTrip(client, name, 'frozen'), /^\d+ frozen$/, name);
  });
  await Promise.all([expectSwitch(switching, first, 'frozen'), untilNamed(first, [first, third])]);
  const late = connect([...WITHOUT_TIMEOUT, ...WITH_TIMEOUT], 'late');
  await expectMaster(late, first, 'frozen');

  process.kill(second.pid as number, 'SIGCONT');
  let round = 0;
  await until('the resumed node is a replica', async () => {
    const isBack = await isNamed(first, cluster.nodes);
    await expectMaster({ ...switching, ...late }, first, `resumed-${round++}`);
    return isBack;
  });
  await Promise.all(stalled);
});

async function expectSwitch(clients: Clients, { port }: RunningNode, value: string) {
  const checks = Object.entries(clients).map(async ([name, client]) => {
    equal(`${name} ${await retryRoundTrip(client, name, value)}`, `${name} ${port} ${value}`);
  });
  await Promise.all(checks);
}

function untilNamed(master: RunningNode, nodes: readonly RunningNode[]): Promise<boolean> {
  return until(`${master.name} is the master`, () => isNamed(master, nodes), { everyMs: 300 });
}

/** Whether each of the nodes names this master, and counts exactly these nodes as ready. */
async function isNamed(master: RunningNode, nodes: readonly RunningNode[]): Promise<boolean> {
  const verdicts = nodes.map(async ({ port }) => {
    const ask = (name: string) => {
      return send({ port, password: PASSWORD }, 'SENTINEL', name, NAME).then(String, String);
    };
    const isComplete = (await ask('CKQUORUM')).startsWith(`OK ${nodes.length} `);
    return isComplete && (await ask('GET-MASTER-ADDR-BY-NAME')) === `127.0.0.1,${master.port}`;
  });
  return (await Promise.all(verdicts)).every(Boolean);
}
