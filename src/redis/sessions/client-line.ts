// Describes a connection in one line, for CLIENT LIST and the ACL log.

import { printable } from '../../base/byte-text.ts';
import { DEFAULT_USER } from '../../parts/access/user.ts';
import { isListening } from './listener.ts';
import type { Session } from './session.ts';

/**
 * Formats one line of CLIENT LIST, with the fields of Redis in the same order, because tools split
 * it at spaces and `=`. Fields without a meaning here have the value of an idle Redis connection.
 * lib-name and lib-ver come from Redis 7.2; watch, io-thread and the tot-… fields from Redis 8.
 */
export function clientLine(session: Session, nowMs: number): string {
  const fields: readonly (readonly [name: string, value: string | number])[] = [
    ['id', session.id],
    ['addr', session.remoteAddress],
    ['laddr', session.localAddress],
    ['fd', -1],
    ['name', session.name],
    ['age', secondsSince(session.connectedAtMs, nowMs)],
    ['idle', secondsSince(session.lastActiveMs, nowMs)],
    ['flags', flagsOf(session)],
    ['db', session.database],
    ['sub', session.listening?.channels.size ?? 0],
    ['psub', session.listening?.patterns.size ?? 0],
    ['ssub', session.listening?.shardChannels.size ?? 0],
    ['multi', session.transaction?.commandCount ?? -1],
    ['watch', session.watched.size],
    ['qbuf', 0],
    ['qbuf-free', 0],
    ['argv-mem', 0],
    ['multi-mem', 0],
    ['rbs', 0],
    ['rbp', 0],
    ['obl', 0],
    ['oll', 0],
    ['omem', 0],
    ['tot-mem', 0],
    ['events', 'r'],
    ['cmd', session.lastCommand === '' ? 'NULL' : session.lastCommand],
    ['user', printable(session.account.name) || DEFAULT_USER],
    ['redir', session.tracking?.redirect ?? -1],
    ['resp', session.protocol],
    ['lib-name', session.libraryName],
    ['lib-ver', session.libraryVersion],
    ['io-thread', 0],
    ['tot-net-in', session.bytesIn],
    ['tot-net-out', session.bytesOut],
    ['tot-cmds', session.commandCount],
  ];
  return `${fields.map(([name, value]) => `${name}=${value}`).join(' ')}\n`;
}

/**
 * Returns the Redis client flags: O for MONITOR, P for a subscriber, x for MULTI, b for blocked, t
 * for tracking (R: redirected to a closed connection, B: BCAST), e for no-evict, T for no-touch, N
 * for none.
 */
export function flagsOf(session: Session): string {
  const { isNoEvict, isNoTouch, tracking } = session;
  const listens = `${session.isMonitor ? 'O' : ''}${typeOf(session) === 'pubsub' ? 'P' : ''}`;
  const queues = session.transaction === undefined ? '' : 'x';
  const tracks = tracking === undefined ? '' : 't';
  const isBroken = tracking?.isBroken ? 'R' : '';
  const isBroadcast = tracking?.prefixes === undefined ? '' : 'B';
  const others = `${isNoEvict ? 'e' : ''}${isNoTouch ? 'T' : ''}`;
  const blocked = session.unblock === undefined ? '' : 'b';
  return `${listens}${queues}${blocked}${tracks}${isBroken}${isBroadcast}${others}` || 'N';
}

export function secondsSince(thenMs: number, nowMs: number): number {
  return Math.max(0, Math.floor((nowMs - thenMs) / 1000));
}

export function typeOf(session: Session): 'normal' | 'pubsub' {
  return isListening(session) ? 'pubsub' : 'normal';
}
