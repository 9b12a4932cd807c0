// CLIENT KILL, PAUSE, UNPAUSE and UNBLOCK, with which operators control connections.

import { integer64 } from '../../../base/integer64.ts';
import { thenOrNow } from '../../../base/maybe-promise.ts';
import { NOT_AN_INTEGER } from '../../../redis/commands/replies/error-replies.ts';
import { error, OK } from '../../../redis/commands/replies/reply.ts';
import { CLIENT_STATE } from '../../../redis/commands/trait-families.ts';
import type { ServerRow } from '../../../redis/server-state/client-call.ts';
import { rowsWith } from '../../../redis/server-state/client-call.ts';
import { FILTER_SYNTAX } from './client-filter.ts';
import { killClients, unblockClient } from './client-requests.ts';

const NO_SUCH_CLIENT = error('ERR No such client');

const control = rowsWith({ flags: 'admin noscript loading stale', traits: CLIENT_STATE });

export const CLIENT_CONTROL: readonly ServerRow[] = [
  control({
    name: 'kill',
    arity: -3,
    syntax: `ip:port | ${FILTER_SYNTAX}`,
    summary: 'Closes connections on all nodes. NOT- before a filter inverts it.',
    since: '2.4.0',
    complexity: 'O(N) for N connections',
    run(call) {
      const words = call.args.slice(2);
      if (words.length > 1) return killClients(call, words);
      const filters = [Buffer.from('ADDR'), ...words, Buffer.from('SKIPME'), Buffer.from('no')];
      return thenOrNow(killClients(call, filters), (count) => {
        if (typeof count !== 'number') return count;
        return count === 0 ? NO_SUCH_CLIENT : OK;
      });
    },
  }),
  control({
    name: 'pause',
    arity: -3,
    syntax: 'timeout [WRITE | ALL]',
    summary: 'Pauses all commands, or only writes, from the clients of this machine.',
    since: '3.0.0',
    run({ args, server }) {
      const ms = integer64(args[2]);
      if (ms === undefined) return error('ERR timeout is not an integer or out of range');
      if (ms < 0n) return error('ERR timeout is negative');
      const mode = args[3]?.toString('latin1').toLowerCase() ?? 'all';
      if (mode !== 'write' && mode !== 'all') {
        return error('ERR CLIENT PAUSE mode must be WRITE or ALL');
      }
      const argument = { ms: Math.min(Number(ms), 2 ** 31 - 1), isForWrites: mode === 'write' };
      return thenOrNow(server.machine.change('all', { topic: 'pause', argument }), () => OK);
    },
  }),
  control({
    name: 'unpause',
    arity: 2,
    summary: 'Resumes paused clients.',
    since: '6.2.0',
    complexity: 'O(N) for N paused clients',
    run({ server }) {
      return thenOrNow(server.machine.change('all', { topic: 'resume' }), () => OK);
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
