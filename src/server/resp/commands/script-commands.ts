// SCRIPT, which manages the script caches of all nodes. commands/scripts/eval.ts runs the scripts.

import { CONTAINER } from '../../../redis/commands/command.ts';
import { error, OK } from '../../../redis/commands/replies/reply.ts';
import { addScript } from '../../../redis/commands/scripts/eval.ts';
import { isSha, scriptOf } from '../../../redis/commands/scripts/script-cache.ts';
import { KEYLESS_NO_SCRIPT } from '../../../redis/commands/trait-families.ts';
import {
  rowsWith,
  type ServerRow,
  serverCommands,
} from '../../../redis/server-state/client-call.ts';
import {
  forgetEverywhere,
  killEverywhere,
  learnScripts,
  loadEverywhere,
} from '../../../redis/services/script-requests.ts';

export const NOT_BUSY = error('NOTBUSY No scripts in execution right now.');

const subcommandRow = rowsWith({ flags: 'noscript', since: '2.6.0' });

const SUBCOMMANDS: readonly ServerRow[] = [
  subcommandRow({
    name: 'debug',
    arity: 3,
    traits: KEYLESS_NO_SCRIPT,
    syntax: '<YES | SYNC | NO>',
    summary: 'Accepts only NO, because Kvorum has no script debugger.',
    since: '3.2.0',
    run({ args }) {
      const mode = (args[2] as Buffer).toString('latin1').toLowerCase();
      if (!['yes', 'sync', 'no'].includes(mode)) return error('ERR Use SCRIPT DEBUG YES/SYNC/NO');
      return mode === 'no'
        ? OK
        : error('ERR there is no debugger for scripts: use redis-server --ldb');
    },
  }),
  subcommandRow({
    name: 'exists',
    arity: -3,
    traits: { ...KEYLESS_NO_SCRIPT, inTransaction: 'script-look-up' },
    tips: 'request_policy:all_shards response_policy:agg_logical_and',
    syntax: 'sha1 [sha1 ...]',
    summary: 'Returns which of the scripts are cached on any node.',
    complexity: 'O(N) for N scripts',
    async run({ args, server, store }) {
      const shas = args.slice(2).map((each) => each.toString('latin1').toLowerCase());
      await learnScripts(server.scripts, store, shas.filter(isSha));
      return shas.map((sha) => (server.scripts.known.find(sha) === undefined ? 0 : 1));
    },
  }),
  subcommandRow({
    name: 'flush',
    arity: -2,
    traits: { ...KEYLESS_NO_SCRIPT, inTransaction: 'script-flush' },
    tips: 'request_policy:all_nodes response_policy:all_succeeded',
    syntax: '[ASYNC | SYNC]',
    summary: 'Clears the script cache on all nodes.',
    async run({ args, server, store }) {
      const mode = (args[2] ?? 'sync').toString('latin1');
      if (args.length > 3 || !/^a?sync$/i.test(mode)) {
        return error('ERR SCRIPT FLUSH only support SYNC|ASYNC option');
      }
      await forgetEverywhere(server.scripts, store);
      return OK;
    },
  }),
  subcommandRow({
    name: 'kill',
    arity: 2,
    flags: 'noscript allow_busy',
    traits: KEYLESS_NO_SCRIPT,
    tips: 'request_policy:all_shards response_policy:one_succeeded',
    summary: 'Kills slow scripts on all nodes and discards their writes.',
    run: async ({ server, store }) =>
      (await killEverywhere(server.scripts, store)) ? OK : NOT_BUSY,
  }),
  subcommandRow({
    name: 'load',
    arity: 3,
    flags: 'noscript stale',
    traits: { ...KEYLESS_NO_SCRIPT, inTransaction: 'script-load', carriesData: true },
    tips: 'request_policy:all_nodes response_policy:all_succeeded',
    syntax: 'script',
    summary: 'Caches a script for EVALSHA on any node and returns its SHA-1.',
    async run({ args, server, session, store }) {
      const script = scriptOf(Buffer.from(args[2] as Buffer), true);
      const user = session.account.name;
      if (typeof script !== 'string') script.user = user;
      const added = await addScript(server.scripts, script);
      if ('refused' in added) return added.refused;
      await loadEverywhere(store, { text: added.text, user });
      return added.sha;
    },
  }),
  subcommandRow({
    name: 'show',
    arity: 3,
    flags: 'noscript stale',
    traits: { ...KEYLESS_NO_SCRIPT, inTransaction: 'script-look-up' },
    syntax: 'sha1',
    summary: 'Returns the text of a script that is cached on any node.',
    since: '8.0.0',
    async run({ args, server, store }) {
      const sha = (args[2] as Buffer).toString('latin1').toLowerCase();
      await learnScripts(server.scripts, store, [sha].filter(isSha));
      return server.scripts.known.find(sha)?.text ?? error('NOSCRIPT No matching script.');
    },
  }),
];

export const SCRIPT_COMMANDS = serverCommands('scripting', [
  {
    ...CONTAINER,
    name: 'script',
    summary: 'Manages the script cache.',
    since: '2.6.0',
    complexity: 'O(1)',
    subcommands: SUBCOMMANDS,
  },
]);
