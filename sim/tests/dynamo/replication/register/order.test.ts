// If a write begins after another write of the same key was acknowledged, the later write must win,
// regardless of the coordinators' clocks and even if its coordinator has not received the first
// write.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Keyspace } from '../../../../../src/dynamo/protocol/keyspace.ts';
import {
  DEFAULT_KEYSPACE,
  SIBLINGS_KEYSPACE,
} from '../../../../../src/dynamo/protocol/keyspace.ts';
import { isThorough } from '../../../../../test/support/inputs/test-repeats.ts';
import { LATEST, SIBLINGS, SimCluster } from '../../../../cluster/cluster.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const PAIRS = 20;
const NEVER = 0;

type Step = 'put' | 'delete' | 'expire' | 'count';

interface Case {
  readonly aheadMs: number;
  /** Minimum delay of the link from the first coordinator to the second. */
  readonly delayMs: number;
  readonly steps: readonly [first: Step, second: Step];
  readonly keyspaces?: readonly Keyspace[];
  readonly number?: typeof LATEST | typeof SIBLINGS;
}

const SKEWS = isThorough ? [-60_000, 0, 50, 5_000, 59_000, 3_600_000] : [-60_000, 50, 59_000];
const DELAYS = isThorough ? [1, 20, 400] : [1, 400];

/** Keyspaces with R = 1, in which a delete must read from more replicas than an ordinary read. */
const READS_ONE = [{ ...DEFAULT_KEYSPACE, r: 1 }, SIBLINGS_KEYSPACE];

const CASES: readonly Case[] = [
  ...SKEWS.flatMap((aheadMs) => {
    return DELAYS.map((delayMs): Case => ({ aheadMs, delayMs, steps: ['put', 'put'] }));
  }),
  { aheadMs: 50, delayMs: 20, steps: ['put', 'put'], number: SIBLINGS },
  { aheadMs: 50, delayMs: 20, steps: ['put', 'delete'] },
  { aheadMs: 50, delayMs: 20, steps: ['put', 'delete'], keyspaces: READS_ONE },
  { aheadMs: 50, delayMs: 20, steps: ['delete', 'put'] },
  { aheadMs: 50, delayMs: 20, steps: ['put', 'expire'], keyspaces: READS_ONE },
  { aheadMs: 50, delayMs: 20, steps: ['expire', 'put'] },
  { aheadMs: -50, delayMs: 20, steps: ['count', 'put'] },
  { aheadMs: 50, delayMs: 20, steps: ['count', 'put'] },
];

for (const each of CASES) {
  const { aheadMs, delayMs, steps, keyspaces, number = LATEST } = each;
  const where = number === SIBLINGS ? ' in siblings' : keyspaces ? ' with R = 1' : '';
  const name = `${steps.join(', then ')}${where}`;
  test(`${name}: a clock ${aheadMs} ms ahead, a link of ${delayMs} ms`, async () => {
    assert.deepEqual(await findMisorderedPairs(each), []);
  });
}

const RULES: Readonly<Record<string, Pick<Case, 'number'>>> = {
  '': {},
  ' as an exclusive write': { number: SIBLINGS },
};

for (const [where, rule] of Object.entries(RULES)) {
  test(`a put replaces what is derived meanwhile from a write that it missed${where}`, async () => {
    const { world, cluster, read, write } = await start({ aheadMs: 5_000, delayMs: 400, ...rule });
    // The derived write runs while the report of the missed write is on its way to n2.
    world.network.setLink('n3', 'n2', { delayMsMin: 50 });
    for (const step of ['count', 'expire'] as const) {
      const key = Buffer.from(step);
      await world.settle(write('n1', key, '1', 'put'));
      const derive = world.sleep(10).then(() => write('n3', key, '', step));
      await world.settle(Promise.all([write('n2', key, '100', 'put'), derive]));
      assert.match(await read(key), /^10[07]$/, step);
    }
    await world.settle(cluster.closeAll());
  });
}

for (const valueBytes of [10, 300_000]) {
  test(`a put of ${valueBytes} bytes replaces a missed write of a crashed node`, async () => {
    const { world, cluster, read, write } = await start({ aheadMs: 5_000, delayMs: 60_000 });
    world.network.setLink('n3', 'n2', { delayMsMin: 50 });
    const key = Buffer.from('key');
    const value = 'b'.repeat(valueBytes);
    // The slot has a leader before the crash, so that the derived write waits for no election.
    await world.settle(write('n3', key, '', 'count'));
    await world.settle(write('n1', key, 'a'.repeat(valueBytes), 'put'));
    cluster.crash('n1');
    const derive = world.sleep(10).then(() => write('n3', key, '', 'expire'));
    await world.settle(Promise.all([write('n2', key, value, 'put'), derive]));
    assert.ok((await read(key)) === value, 'the acknowledged put was lost');
    await world.settle(cluster.closeAll());
  });
}

/** Runs pairs of writes and returns the reads that did not reflect the second write. */
async function findMisorderedPairs(options: Case) {
  const { steps } = options;
  const { world, cluster, read, write } = await start(options);
  const wrong: string[] = [];
  for (let pair = 0; pair < PAIRS; pair++) {
    const key = Buffer.from(`k${pair}`);
    const before = steps[0] === 'count' ? '1' : 'before';
    if (steps[0] !== 'put') await world.settle(write('n3', key, before, 'put'));
    await world.settle(write('n1', key, 'first', steps[0]));
    await world.settle(write('n2', key, '100', steps[1]));
    const values = await read(key);
    const right = { put: '100', delete: '', expire: 'first', count: '' }[steps[1]];
    if (values !== right) wrong.push(`${key}: ${values}`);
  }
  await world.settle(cluster.closeAll());
  return wrong;
}

async function start(options: Omit<Case, 'steps'>) {
  const { aheadMs, delayMs, keyspaces, number = LATEST } = options;
  const world = new SimWorld(1);
  const cluster = new SimCluster(world, 3, { keyspaces });
  world.node('n1').quartz.setSkew(aheadMs);
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  const nodes = cluster.running();
  await world.runUntil(() => nodes.every((node) => node.served().writes === 'all'));
  await world.runUntil(() => cluster.names.every((name) => !cluster.slotsRebuilding(name)));
  world.network.setLink('n1', 'n2', { delayMsMin: delayMs });
  const write = async (name: string, key: Buffer, value: string, step: Step) => {
    const change =
      step === 'put'
        ? ({ kind: 'put', value: Buffer.from(value), expiresAt: NEVER } as const)
        : step === 'delete'
          ? ({ kind: 'delete' } as const)
          : step === 'count'
            ? ({ kind: 'edit', name: 'add', words: [Buffer.from('7')] } as const)
            : ({ kind: 'expire', expiresAt: NEVER } as const);
    const outcome = await cluster.node(name)!.write({ keyspace: number, key, change });
    assert.equal(outcome.kind, 'ok');
  };
  const read = async (key: Buffer) => {
    const got = await world.settle(cluster.node('n3')!.get({ keyspace: number, key }));
    return got.kind === 'found' ? got.values.map(({ value }) => String(value)).join() : '';
  };
  return { world, cluster, read, write };
}
