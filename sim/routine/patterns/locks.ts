// A client takes a lock with SET NX PX, and a rival tries to take it too. The holder either
// releases the lock with the usual script, or leaves it to expire.

import { expectReply, type Round } from './pattern.ts';

const TTLS_MS = [2_000, 10_000];
/** The shares of the time to live after which the rival tries. */
const ATTEMPTS = [0.1, 0.4, 0.97];
const RELEASE = `if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
  return redis.call('DEL', KEYS[1])`;

export async function playLock(round: Round): Promise<void> {
  const { clients, id: key, lifetimes, random, world } = round;
  const ttlMs = random.pick(TTLS_MS);
  const acquire = (token: string) => {
    return lifetimes.measure(() => clients.send('SET', key, token, 'NX', 'PX', ttlMs));
  };
  const set = await acquire('holder');
  expectReply(round, set.reply, 'OK');
  const life = { key, ttlMs, set };

  const isReleased = random.chance(0.3);
  for (const share of isReleased ? ATTEMPTS.slice(0, -1) : ATTEMPTS) {
    await world.sleep(Math.max(0, set.fromMs + share * ttlMs - world.nowMs));
    const attempt = await acquire('rival');
    lifetimes.check(life, attempt, attempt.reply === null);
    if (attempt.reply !== null) return;
  }
  if (isReleased) {
    const release = await lifetimes.measure(() => clients.send('EVAL', RELEASE, 1, key, 'holder'));
    lifetimes.check(life, release, release.reply === 1);
    return expectReply(round, (await acquire('rival')).reply, 'OK');
  }
  await lifetimes.waitForEnd(life);
  const attempt = await acquire('rival');
  lifetimes.check(life, attempt, attempt.reply === null);
}
