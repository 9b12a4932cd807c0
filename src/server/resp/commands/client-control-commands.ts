// CLIENT KILL, PAUSE, UNPAUSE and UNBLOCK, with which operators control the connections of a node.

import { integer64 } from '../../../base/integer64.ts';
import { NOT_AN_INTEGER } from '../../../commands/replies/error-replies.ts';
import { error, OK, type Reply } from '../../../commands/replies/reply.ts';
import type { ClientCall, ServerRow } from '../session/client-call.ts';
import type { Session } from '../session/session.ts';
import { killOnOtherNodes, parseClientFilter, unblockClient } from './client-filter.ts';

const control = (row: Omit<ServerRow, 'flags' | 'categories'>): ServerRow => ({
  ...row,
  flags: 'admin noscript loading stale',
  categories: '@admin @slow @dangerous @connection',
});

const FILTERS =
  '[ID client-id] [TYPE NORMAL | MASTER | REPLICA | PUBSUB] [USER username] [ADDR ip:port] ' +
  '[LADDR ip:port] [SKIPME yes | no]';

export const CLIENT_CONTROL: readonly ServerRow[] = [
  control({
    name: 'kill',
    arity: -3,
    syntax: `ip:port | ${FILTERS}`,
    summary: 'Closes connections on this node, or on all nodes if filtered by ID or USER.',
    since: '2.4.0',
    complexity: 'O(N) for N connections',
    run(call) {
      if (call.args.length > 3) return killFiltered(call);
      const address = call.args[2]?.toString('latin1');
      const found = [...call.server.sessions()].find((each) => each.remoteAddress === address);
      if (found === undefined) return error('ERR No such client');
      kill(call, found);
      return OK;
    },
  }),
  control({
    name: 'pause',
    arity: -3,
    syntax: 'timeout [WRITE | ALL]',
    summary: 'Pauses all commands, or only writes, from the clients of this node.',
    since: '3.0.0',
    run({ args, server, store }) {
      const ms = integer64(args[2]);
      if (ms === undefined) return error('ERR timeout is not an integer or out of range');
      if (ms < 0n) return error('ERR timeout is negative');
      const mode = args[3]?.toString('latin1').toLowerCase() ?? 'all';
      if (mode !== 'write' && mode !== 'all') {
        return error('ERR CLIENT PAUSE mode must be WRITE or ALL');
      }
      // The flags of a function decide whether it is paused. Until they are read, it is paused.
      server.scripts.libraries.list(store.libraries).catch(() => undefined);
      server.diagnostics.pause(server.clock, Math.min(Number(ms), 2 ** 31 - 1), mode === 'write');
      return OK;
    },
  }),
  control({
    name: 'unpause',
    arity: 2,
    summary: 'Resumes paused clients.',
    since: '6.2.0',
    complexity: 'O(N) for N paused clients',
    run({ server }) {
      server.diagnostics.resume();
      return OK;
    },
  }),
  control({
    name: 'unblock',
    arity: -3,
    syntax: 'client-id [TIMEOUT | ERROR]',
    summary: 'Ends the wait of a client that is blocked, on any node.',
    since: '5.0.0',
    run(call) {
      const { args } = call;
      const how = args[3]?.toString('latin1').toLowerCase() ?? 'timeout';
      if (how !== 'timeout' && how !== 'error') {
        return error('ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR');
      }
      const id = integer64(args[2]);
      return id === undefined ? NOT_AN_INTEGER : unblockClient(call, { id: Number(id), how });
    },
  }),
];

/** Closes the connections that match all filters and returns their number. */
async function killFiltered(call: ClientCall): Promise<Reply> {
  const { server, store } = call;
  const words = call.args.slice(2);
  const filter = parseClientFilter(server, words);
  if ('refused' in filter) return filter.refused;
  const killed = [...server.sessions()].filter((session) => {
    return !(filter.skipsCaller && session === call.session) && filter.matches(session);
  });
  for (const session of killed) kill(call, session);
  // With `redirect: 'moved'`, cluster clients send the command to every node themselves.
  if (!filter.isClusterWide || server.redirect === 'moved') return killed.length;
  return killed.length + (await killOnOtherNodes(store, words));
}

/** Closes a connection. If it is the caller's, the caller gets its reply first. */
function kill({ server, session }: ClientCall, killed: Session): void {
  if (killed === session) session.isQuitting = true;
  else server.disconnect(killed);
}
