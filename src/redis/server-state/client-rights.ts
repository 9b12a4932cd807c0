// The permission checks that concern a connection: its subscriptions, and its fast-path requests.

import type { ByteSpan } from '../../base/bytes.ts';
import type { Denied } from '../auth/access-log.ts';
import type { CommandSpec } from '../commands/command-spec.ts';
import { LISTENING_COMMANDS } from '../services/pubsub/channels.ts';
import { clientLine } from '../sessions/client-line.ts';
import type { Scope } from '../sessions/listener.ts';
import type { Session } from '../sessions/session.ts';
import type { ClientCall } from './client-call.ts';

/**
 * Whether the connection's user has lost the permission for something that it still receives:
 * channel messages, key invalidations, or the MONITOR stream.
 */
export function hasForbiddenSubscription(session: Session): boolean {
  const { account, isMonitor, listening, tracking } = session;
  if (account.mayAll) return false;
  const { rights } = account;
  if (isMonitor && rights.denial({ command: 'monitor' }) !== undefined) return true;
  if (tracking && rights.denial({ command: 'client|tracking' }) !== undefined) return true;
  return Object.entries(listening ?? {}).some(([scope, names]) => {
    const command = LISTENING_COMMANDS[scope as Scope];
    const isPattern = scope === 'patterns';
    const channels = [...names].map((name) => ({
      channel: Buffer.from(name, 'latin1'),
      isPattern,
    }));
    return names.size > 0 && rights.denial({ command, channels }) !== undefined;
  });
}

/** Whether the connection's user may run a fast-path read or write on the key in `span`. */
export function mayRunOnFastPath(
  session: Session,
  { flags, name }: CommandSpec,
  span: ByteSpan,
): boolean {
  // A request that fails this test takes the regular path, which may ask for fewer rights.
  const writes = flags.includes('write');
  const keys = [{ key: span.view(), reads: !writes, writes }];
  const use = { command: name, keys, keyspaces: [session.database] };
  return session.account.rights.denial(use) === undefined;
}

/** Records for ACL LOG that the connection's user was denied something. */
export function logDenial(
  { server, session }: Pick<ClientCall, 'server' | 'session'>,
  denied: Omit<Denied, 'name' | 'client'>,
): void {
  const client = clientLine(session, server.clock.monotonicMs()).trimEnd();
  server.access.denials.add({ ...denied, name: session.account.name, client });
}
