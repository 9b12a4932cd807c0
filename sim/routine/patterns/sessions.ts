// A session is stored with a time to live, and read until it expires or its user logs out. Some
// sessions are never read, so that only their expiry can cause their event.

import { expectEvents, expectReply, type Round } from './pattern.ts';

const TTLS_MS = [300, 1_000, 3_000, 8_000];
/** The shares of the time to live after which a session is read. */
const READS = [0.3, 0.97];

export async function playSession(round: Round): Promise<void> {
  const { clients, id: key, lifetimes, random, world } = round;
  const ttlMs = random.pick(TTLS_MS);
  const set = await lifetimes.measure(() => clients.send('SET', key, key, 'PX', ttlMs));
  const life = { key, ttlMs, set };
  const end = (last: string) => {
    expectEvents(round, { name: key, fromMs: set.fromMs, texts: ['set', 'expire', last] });
  };
  let isGone = false;
  const read = async () => {
    const seen = await lifetimes.measure(() => clients.send('GET', key));
    lifetimes.check(life, seen, seen.reply !== null);
    if (seen.reply !== null) expectReply(round, seen.reply, isGone ? null : key);
    isGone ||= seen.reply === null;
  };

  const use = random.pick(['unread', 'read', 'read', 'logout']);
  for (const share of use === 'unread' ? [] : READS) {
    await world.sleep(Math.max(0, set.fromMs + share * ttlMs - world.nowMs));
    await read();
    if (use !== 'logout') continue;
    const logout = await lifetimes.measure(() => clients.send('DEL', key));
    lifetimes.check(life, logout, logout.reply === 1);
    end(logout.reply === 1 ? 'del' : 'expired');
    return expectReply(round, await clients.send('GET', key), null);
  }
  await lifetimes.waitForEnd(life);
  end('expired');
  if (use === 'read') await read();
}
