// CONFIG: the Redis parameters that clients and tools query, with the values that apply to Kvorum.

import { parseClientGlob } from '../../../base/glob.ts';
import { thenOrNow } from '../../../base/maybe-promise.ts';
import { LOWEST_ARGUMENTS_MAX } from '../../../redis/commands/command-size.ts';
import { wordAt } from '../../../redis/commands/logged-words.ts';
import { error, map, OK } from '../../../redis/commands/replies/reply.ts';
import { KEYLESS_NO_SCRIPT } from '../../../redis/commands/trait-families.ts';
import type { ServerRow } from '../../../redis/server-state/client-call.ts';
import { rowsWith } from '../../../redis/server-state/client-call.ts';
import { configParameters, setParameters } from '../../../redis/server-state/config-parameters.ts';

const SECRET_PARAMETERS = /^(requirepass|(master|primary)(auth|user)|tls-.*-pass)$/i;

const admin = rowsWith({ flags: 'admin noscript loading stale' });

export const CONFIG_SUBCOMMANDS: readonly ServerRow[] = [
  admin({
    name: 'get',
    arity: -3,
    traits: {
      ...KEYLESS_NO_SCRIPT,
      isSecret: followsSecretParameter,
      argumentsMax: LOWEST_ARGUMENTS_MAX,
    },
    syntax: 'parameter [parameter ...]',
    summary: 'Returns the parameters whose names match a glob.',
    since: '2.0.0',
    complexity: 'O(N) for N parameters',
    /** Names are matched case-insensitively, and each parameter is returned once. */
    run(call) {
      const globs = call.args.slice(2).map((pattern) => parseClientGlob(lowerCase(pattern)));
      const wanted = configParameters(call).filter(([name]) => {
        const bytes = Buffer.from(name);
        return globs.some((glob) => glob.matches(bytes));
      });
      return map(wanted);
    },
  }),
  admin({
    name: 'set',
    arity: -4,
    traits: {
      ...KEYLESS_NO_SCRIPT,
      order: 'barrier',
      inTransaction: 'settings',
      isSecret: followsSecretParameter,
    },
    tips: 'request_policy:all_nodes response_policy:all_succeeded',
    syntax: 'parameter value [parameter value ...]',
    summary: 'Changes a parameter on all nodes, or confirms the value of a fixed parameter.',
    since: '2.0.0',
    complexity: 'O(N) for N parameters',
    run: setParameters,
  }),
  admin({
    name: 'resetstat',
    arity: 2,
    traits: KEYLESS_NO_SCRIPT,
    summary: 'Resets the INFO counters to zero.',
    since: '2.0.0',
    run(call) {
      return thenOrNow(call.server.machine.change(call, { topic: 'resetFigures' }), () => OK);
    },
  }),
  admin({
    name: 'rewrite',
    arity: 2,
    traits: KEYLESS_NO_SCRIPT,
    summary: 'Always fails, because no command writes the configuration file.',
    since: '2.8.0',
    run() {
      return error('ERR The server is running without a config file');
    },
  }),
];

function lowerCase(bytes: Buffer): Buffer {
  return Buffer.from(bytes.toString('latin1').toLowerCase(), 'latin1');
}

function followsSecretParameter(args: readonly Buffer[], at: number): boolean {
  return at > 2 && at % 2 === 1 && SECRET_PARAMETERS.test(wordAt(args, at - 1));
}
