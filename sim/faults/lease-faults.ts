// Faults that aim at the holder of the leases. The faults of a profile last for seconds, and a
// lease is gone after a fraction of that. These faults are about as short as a lease.

import { HONORED_MS, LEASE_MS } from '../../src/dynamo/replication/register/lease-rules.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import type { Faults } from './faults.ts';

const GAP_MS = 700;
/** A revocation must arrive before its grant ends, which leaves several times this delay. */
const PROMPT_MS = 5;
/** The pause of a virtual machine waits for a lease, which the last fault may have ended. */
const AIM = { msMax: 2_500, stepMs: 20 };

const KINDS = [
  'delay',
  'delay',
  'delay',
  'cut',
  'cut',
  'pause',
  'pause VM',
  'pause VM',
  'interrupt',
];

interface Aim {
  findHolder(): string;
  isFinished(): boolean;
}

/** Lets the clocks drift as far as leases allow, and disturbs the holder until the faults end. */
export async function aimAtHolder(cluster: RedisCluster, faults: Faults, aim: Aim): Promise<void> {
  const { world } = cluster;
  const { network } = world;
  const random = world.random.fork('holder faults');
  const driftPpm = random.pick([0, (1e6 * (HONORED_MS - LEASE_MS)) / (HONORED_MS + LEASE_MS)]);
  for (const { quartz } of world.nodes()) quartz.setDrift(random.pick([-driftPpm, driftPpm]));
  for (
    await world.sleep(GAP_MS);
    !aim.isFinished();
    await world.sleep(random.exponential(GAP_MS))
  ) {
    const holder = aim.findHolder();
    const others = cluster.names.filter((name) => name !== holder);
    const peer = random.pick(others);
    const wait = () => world.sleep(random.between(10, 2 * HONORED_MS));
    const kind = random.pick(KINDS);
    if (kind === 'delay') {
      const [from, to] = random.shuffle([holder, peer]) as [string, string];
      network.setLink(from, to, { delayMsMin: random.between(5, LEASE_MS) });
      await wait();
      network.setLink(from, to, {});
    } else if (kind === 'cut') {
      network.partition([holder], random.pick([[peer], others]));
      await wait();
      network.healAll();
    } else if (kind === 'pause') {
      const machine = world.node(holder);
      machine.pause();
      await wait();
      machine.resume();
    } else if (kind === 'pause VM') {
      const reader = await awaitLocalReads(cluster, aim);
      const forMs = random.between(LEASE_MS / 2, 3 * HONORED_MS);
      if (reader !== undefined) await pauseVm(cluster, reader, forMs);
    } else faults.interrupt(random.pick([holder, peer]), 0);
  }
  for (const { quartz } of world.nodes()) quartz.setDrift(0);
}

/** Returns a node that is answering reads alone, unless none does for a while. */
async function awaitLocalReads(cluster: RedisCluster, aim: Aim): Promise<string | undefined> {
  const count = (name: string) => cluster.node(name)?.plain.counters.leases.localReads ?? 0;
  for (let waitedMs = 0; waitedMs < AIM.msMax && !aim.isFinished(); waitedMs += AIM.stepMs) {
    const name = aim.findHolder();
    const before = count(name);
    await cluster.world.sleep(AIM.stepMs);
    if (count(name) > before) return name;
  }
  return undefined;
}

/**
 * Pauses the virtual machine with both its clocks. NTP corrects the wall clock when a lease from
 * before the pause has ended. Leases do not survive such a pause together with lost or late frames,
 * so another fault makes the pause end, and the correction come, at once.
 */
async function pauseVm({ names, world }: RedisCluster, name: string, forMs: number): Promise<void> {
  const machine = world.node(name);
  const isHeard = (other: string) =>
    other === name || (world.node(other).isUp && world.network.isPrompt(other, name, PROMPT_MS));
  const sleepWhile = async (ms: number, goesOn: () => boolean) => {
    const endMs = world.nowMs + ms;
    while (world.nowMs < endMs && goesOn() && names.every(isHeard)) await world.sleep(PROMPT_MS);
  };
  if (machine.isPaused || !machine.isUp || !names.every(isHeard)) return;
  const fromMs = world.nowMs;
  machine.pauseVm();
  await sleepWhile(forMs, () => machine.pausedInput !== undefined);
  const lostMs = world.nowMs - fromMs;
  // A crash ends the pause, and the machine then starts with the right time.
  if (!machine.isUp) return;
  machine.resume();
  await sleepWhile(HONORED_MS, () => true);
  machine.quartz.jump(lostMs);
}
