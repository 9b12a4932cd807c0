// CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO: the commands for client-side caching
// (services/tracking/tracking.ts). The errors are those of Redis 7.0.

import { integer64 } from '../../../base/integer64.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import { NOT_AN_INTEGER, SYNTAX_ERROR } from '../../../redis/commands/replies/error-replies.ts';
import {
  error,
  errorWithBytes,
  map,
  OK,
  type Reply,
} from '../../../redis/commands/replies/reply.ts';
import { CLIENT_STATE } from '../../../redis/commands/trait-families.ts';
import type { ClientCall, ServerRow } from '../../../redis/server-state/client-call.ts';
import { rowsWith } from '../../../redis/server-state/client-call.ts';
import type { Tracker } from '../../../redis/sessions/session.ts';

const row = rowsWith({ flags: 'noscript loading stale' });

/**
 * Prefixes are limited because every key change is compared with every prefix, and each prefix with
 * all others.
 */
const PREFIXES_MAX = 1_000;
const PREFIX_BYTES_MAX = 64 * 1024;

const NO_TARGET = 'ERR The client ID you want redirect to does not exist';

const OTHER_MODE =
  'before disabling tracking for this client, and then re-enabling it with a different mode.';

export const CLIENT_TRACKING: readonly ServerRow[] = [
  row({
    name: 'tracking',
    arity: -3,
    traits: { ...CLIENT_STATE, order: 'barrier', inTransaction: 'refused', needsConnection: true },
    syntax:
      '<ON | OFF> [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] ' +
      '[BCAST] [OPTIN] [OPTOUT] [NOLOOP]',
    summary: 'Enables or disables invalidation messages for keys that this client has read.',
    since: '6.0.0',
    complexity: 'O(1), plus the work of checking any prefixes',
    async run(call) {
      const { args, server, session } = call;
      const options = parseOptions(call);
      if ('refused' in options) return options.refused;
      const { redirect, choice, isNoLoop } = options;
      const isRemote = redirect !== 0 && !server.tracking.isConnected(redirect);
      const redirectNode = isRemote
        ? await server.tracking.redirects.findNode(redirect)
        : undefined;
      if (isRemote && redirectNode === undefined) return error(NO_TARGET);
      const mode = args[2]?.toString('latin1').toLowerCase();
      if (mode === 'off') server.tracking.stop(session);
      else if (mode !== 'on') return SYNTAX_ERROR;
      else {
        const refused = validateOptions(options, session.tracking);
        if (refused !== undefined) return errorWithBytes(`ERR ${refused}`);
        const { tracking } = session;
        const prefixes = options.isBroadcast
          ? [...(tracking?.prefixes ?? []), ...options.prefixes]
          : undefined;
        await server.tracking.start(session, {
          redirect,
          redirectNode,
          choice,
          isNoLoop,
          prefixes,
          caching: undefined,
          isBroken: false,
          hasNothing: false,
          known: new Map(),
        });
      }
      return OK;
    },
  }),
  row({
    name: 'caching',
    arity: 3,
    traits: { ...CLIENT_STATE, order: 'tracking-modifier', inTransaction: 'refused' },
    syntax: '<YES | NO>',
    summary: 'Controls whether the keys that the next command reads are tracked.',
    since: '6.0.0',
    run({ args, session: { tracking } }) {
      if (tracking === undefined) {
        const when = 'when the client is in tracking mode with OPTIN or OPTOUT mode enabled';
        return error(`ERR CLIENT CACHING can be called only ${when}`);
      }
      const word = args[2]?.toString('latin1').toLowerCase();
      if (word !== 'yes' && word !== 'no') return SYNTAX_ERROR;
      const needed = word === 'yes' ? 'in' : 'out';
      if (tracking.choice !== needed) {
        const mode = `OPT${needed.toUpperCase()}`;
        const what = `CLIENT CACHING ${word.toUpperCase()}`;
        return error(`ERR ${what} is only valid when tracking is enabled in ${mode} mode.`);
      }
      tracking.caching = word === 'yes';
      return OK;
    },
  }),
  row({
    name: 'getredir',
    arity: 2,
    traits: CLIENT_STATE,
    summary: 'Returns the id of the redirect target: 0 for none, -1 without tracking.',
    since: '6.0.0',
    run: ({ session }) => session.tracking?.redirect ?? -1,
  }),
  row({
    name: 'trackinginfo',
    arity: 2,
    traits: CLIENT_STATE,
    summary: 'Returns the tracking settings of this connection.',
    since: '6.2.0',
    run: ({ session: { tracking } }) => {
      return map([
        ['flags', { kind: 'set', items: flagsOf(tracking) }],
        ['redirect', tracking?.redirect ?? -1],
        ['prefixes', (tracking?.prefixes ?? []).map((each) => Buffer.from(each, 'latin1'))],
      ]);
    },
  }),
];

interface Options extends Pick<Tracker, 'redirect' | 'choice' | 'isNoLoop'> {
  readonly isBroadcast: boolean;
  readonly hasOptInAndOptOut: boolean;
  readonly prefixes: readonly string[];
}

function parseOptions({ args }: ClientCall): Options | { readonly refused: Reply } {
  const flagWords = new Set<string>();
  const prefixes: string[] = [];
  let redirect = 0;
  for (let at = 3; at < args.length; at++) {
    const word = args[at]?.toString('latin1').toLowerCase() ?? '';
    if (word === 'redirect' && at + 1 < args.length) {
      if (redirect !== 0) {
        return { refused: error('ERR A client can only redirect to a single other client') };
      }
      const id = integer64(args[++at]);
      if (id === undefined) return { refused: NOT_AN_INTEGER };
      redirect = Number(id);
      if (redirect < 1) return { refused: error(NO_TARGET) };
    } else if (word === 'prefix' && at + 1 < args.length) {
      prefixes.push(args[++at]?.toString('latin1') ?? '');
    } else if (['bcast', 'optin', 'optout', 'noloop'].includes(word)) flagWords.add(word);
    else return { refused: SYNTAX_ERROR };
  }
  const isBroadcast = flagWords.has('bcast');
  return {
    redirect,
    isBroadcast,
    isNoLoop: flagWords.has('noloop'),
    choice: flagWords.has('optin') ? 'in' : flagWords.has('optout') ? 'out' : undefined,
    hasOptInAndOptOut: flagWords.has('optin') && flagWords.has('optout'),
    prefixes: isBroadcast && prefixes.length === 0 ? [''] : prefixes,
  };
}

/**
 * Returns why the options conflict with each other or with the current tracking mode, if they do.
 */
function validateOptions(options: Options, previous: Tracker | undefined): string | undefined {
  const { choice, hasOptInAndOptOut, isBroadcast, prefixes } = options;
  if (!isBroadcast && prefixes.length > 0) {
    return 'PREFIX option requires BCAST mode to be enabled';
  }
  if (previous !== undefined && isBroadcast !== (previous.prefixes !== undefined)) {
    return `You can't switch BCAST mode on/off ${OTHER_MODE}`;
  }
  if (isBroadcast && choice !== undefined) return 'OPTIN and OPTOUT are not compatible with BCAST';
  if (hasOptInAndOptOut) return "You can't specify both OPTIN mode and OPTOUT mode";
  if (choice !== undefined && previous?.choice !== undefined && choice !== previous.choice) {
    return `You can't switch OPTIN/OPTOUT mode ${OTHER_MODE}`;
  }
  const all = [...prefixes, ...(previous?.prefixes ?? [])];
  const bytes = sumOf(all, ({ length }) => length);
  if (all.length > PREFIXES_MAX || bytes > PREFIX_BYTES_MAX) {
    const limit = `${PREFIXES_MAX} prefixes, with ${PREFIX_BYTES_MAX} bytes in total`;
    return `a client tracks at most ${limit} (Use fewer, shorter prefixes.) [VALUE_TOO_LARGE]`;
  }
  return isBroadcast ? checkOverlap(prefixes, previous?.prefixes ?? []) : undefined;
}

/**
 * Returns an error if prefixes overlap, because a key that matches two would be invalidated twice.
 */
function checkOverlap(
  prefixes: readonly string[],
  previous: readonly string[],
): string | undefined {
  // If any two prefixes overlap, then so do two neighbours in the sorted order.
  const sorted = [...prefixes, ...previous].sort();
  if (!sorted.some((prefix, index) => sorted[index + 1]?.startsWith(prefix))) return undefined;
  for (const [index, prefix] of prefixes.entries()) {
    const isOverlapping = (other: string) => other.startsWith(prefix) || prefix.startsWith(other);
    const old = previous.find(isOverlapping);
    const other = prefixes.slice(index + 1).find(isOverlapping);
    const found = old ?? other;
    if (found === undefined) continue;
    const which = old === undefined ? 'another provided' : 'an existing';
    const rule = 'Prefixes for a single client must not overlap.';
    return `Prefix '${prefix}' overlaps with ${which} prefix '${found}'. ${rule}`;
  }
  return undefined;
}

function flagsOf(tracking: Tracker | undefined): readonly string[] {
  if (tracking === undefined) return ['off'];
  const { caching, choice, isBroken, isNoLoop, prefixes } = tracking;
  const flags = ['on'];
  if (prefixes !== undefined) flags.push('bcast');
  if (choice !== undefined) flags.push(`opt${choice}`);
  if (caching !== undefined) flags.push(`caching-${caching ? 'yes' : 'no'}`);
  if (isNoLoop) flags.push('noloop');
  if (isBroken) flags.push('broken_redirect');
  return flags;
}
