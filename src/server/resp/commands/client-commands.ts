// CLIENT: reads and changes the state of the caller's connection, and lists all connections.

import { CONTAINER } from '../../../redis/commands/command.ts';
import { SYNTAX_ERROR } from '../../../redis/commands/replies/error-replies.ts';
import { error, errorWithBytes, OK, type Reply } from '../../../redis/commands/replies/reply.ts';
import { CLIENT_STATE } from '../../../redis/commands/trait-families.ts';
import {
  rowsWith,
  type ServerRow,
  serverCommands,
} from '../../../redis/server-state/client-call.ts';
import { clientLine } from '../../../redis/sessions/client-line.ts';
import { checkClientName } from '../../../redis/sessions/session.ts';
import { CLIENT_CONTROL } from './client-control-commands.ts';
import { FILTER_SYNTAX } from './client-filter.ts';
import { listClients } from './client-requests.ts';
import { CLIENT_TRACKING } from './client-tracking-commands.ts';
import { isClusterHidden } from './standalone-mode.ts';

const SILENCE: Reply = { kind: 'silence' };

const FLAGS = 'noscript loading stale';
const NONDETERMINISTIC = 'nondeterministic_output';

const open = rowsWith({ flags: FLAGS, traits: CLIENT_STATE });
const admin = rowsWith({ flags: `admin ${FLAGS}`, traits: CLIENT_STATE });

const SUBCOMMANDS: readonly ServerRow[] = [
  open({
    name: 'id',
    arity: 2,
    traits: { ...CLIENT_STATE, isOnSentinelPort: true },
    summary: 'Returns the id of this connection.',
    since: '5.0.0',
    run({ session }) {
      return session.id;
    },
  }),
  open({
    name: 'info',
    arity: 2,
    tips: NONDETERMINISTIC,
    summary: 'Describes this connection, in the format of LIST.',
    since: '6.2.0',
    run({ session, server }) {
      return { kind: 'verbatim', text: clientLine(session, server.clock.monotonicMs()) };
    },
  }),
  admin({
    name: 'list',
    arity: -2,
    tips: NONDETERMINISTIC,
    syntax: FILTER_SYNTAX,
    summary:
      'Describes the connections of all nodes, one per line. NOT- before a filter inverts it.',
    since: '2.4.0',
    complexity: 'O(N) for N connections',
    run: (call) => listClients(call, call.args.slice(2)),
  }),
  open({
    name: 'setname',
    arity: 3,
    traits: { ...CLIENT_STATE, isOnSentinelPort: true },
    syntax: 'connection-name',
    summary: 'Names this connection; shown by LIST.',
    since: '2.6.9',
    run({ args, session }) {
      const name = argumentAt(args, 2);
      const refused = checkClientName(name);
      if (refused !== undefined) return refused;
      session.name = name;
      return OK;
    },
  }),
  open({
    name: 'getname',
    arity: 2,
    traits: { ...CLIENT_STATE, isOnSentinelPort: true },
    summary: 'Returns the name of this connection.',
    since: '2.6.9',
    run({ session }) {
      return session.name === '' ? null : session.name;
    },
  }),
  open({
    name: 'setinfo',
    arity: 4,
    traits: { ...CLIENT_STATE, isOnSentinelPort: true },
    syntax: '<LIB-NAME libname | LIB-VER libver>',
    summary: 'Sets the client library name or version; shown by LIST.',
    since: '7.2.0',
    /** CLIENT SETINFO behaves as in Redis 7.2. */
    run({ args, session }) {
      const attribute = argumentAt(args, 2);
      const value = argumentAt(args, 3);
      const isName = attribute.toLowerCase() === 'lib-name';
      if (!isName && attribute.toLowerCase() !== 'lib-ver') {
        return errorWithBytes(`ERR Unrecognized option '${attribute}'`);
      }
      const what = isName ? 'lib-name' : 'lib-ver';
      const malformed = error(`ERR ${what} cannot contain spaces, newlines or special characters.`);
      const refused = checkClientName(value, malformed);
      if (refused !== undefined) return refused;
      if (isName) session.libraryName = value;
      else session.libraryVersion = value;
      return OK;
    },
  }),
  open({
    name: 'capa',
    arity: -3,
    syntax: 'capability [capability ...]',
    summary: 'Declares capabilities of the client, by which LIST and KILL can filter.',
    since: '8.0.0',
    /** As in Valkey, unknown capabilities are ignored. No node is a replica, so none redirects. */
    run({ args, session }) {
      session.acceptsRedirect ||= args.slice(2).some((word) => /^redirect$/i.test(`${word}`));
      return OK;
    },
  }),
  admin({
    name: 'no-evict',
    arity: 3,
    syntax: '<ON | OFF>',
    summary: 'Sets the no-evict flag; Kvorum never evicts connections anyway.',
    since: '7.0.0',
    /** The NO-EVICT flag is only shown by CLIENT LIST, because no client is ever evicted. */
    run({ args, session }) {
      const isOn = parseOnOff(argumentAt(args, 2));
      if (isOn === undefined) return SYNTAX_ERROR;
      session.isNoEvict = isOn;
      return OK;
    },
  }),
  open({
    name: 'no-touch',
    arity: 3,
    traits: { ...CLIENT_STATE, inTransaction: 'touch-mode' },
    syntax: '<ON | OFF>',
    summary: 'Controls whether this connection updates the access time of keys.',
    since: '7.2.0',
    /**
     * NO-TOUCH keeps a key's access time unchanged, which matters only for eviction under a size
     * limit.
     */
    run({ args, session }) {
      const isOn = parseOnOff(argumentAt(args, 2));
      if (isOn === undefined) return SYNTAX_ERROR;
      session.isNoTouch = isOn;
      return OK;
    },
  }),
  open({
    name: 'maint_notifications',
    arity: -3,
    // Client libraries send this command on their own. Redis lacks it, and so logs no denial.
    traits: { ...CLIENT_STATE, hidesDenial: true },
    syntax: '<ON [moving-endpoint-type type] | OFF>',
    summary: 'Subscribes this RESP3 connection to notifications about slots that move.',
    since: '8.0.0',
    run({ args, server, session }) {
      const isOn = parseOnOff(argumentAt(args, 2));
      const option = argumentAt(args, 3).toLowerCase();
      const type = argumentAt(args, 4).toLowerCase();
      const isPlain = args.length === 3;
      const isTyped = args.length === 5 && option === 'moving-endpoint-type' && isOn === true;
      if (isOn === undefined || !(isPlain || isTyped)) return SYNTAX_ERROR;
      if (session.protocol === 2) return error('ERR notifications need RESP3: send HELLO 3 first');
      const how = type === 'none' ? 'reconnects' : 'asks-others';
      const isHidden = how === 'asks-others' && isClusterHidden({ server, session });
      session.notices = isOn && !isHidden ? { how, database: session.database } : undefined;
      return OK;
    },
  }),
  open({
    name: 'reply',
    arity: 3,
    traits: { ...CLIENT_STATE, order: 'reply-modifier', needsConnection: true },
    syntax: '<ON | OFF | SKIP>',
    summary: 'Suppresses all following replies, or only the next one.',
    since: '3.2.0',
    /** CLIENT REPLY ON gets a reply; OFF and SKIP do not. */
    run({ args, session }) {
      const mode = argumentAt(args, 2).toLowerCase();
      if (mode === 'on') {
        session.replyMode = 'on';
        return OK;
      }
      if (mode === 'off') session.replyMode = 'off';
      else if (mode !== 'skip') return SYNTAX_ERROR;
      else if (session.replyMode !== 'off') session.replyMode = 'skip-next';
      return SILENCE;
    },
  }),
  ...CLIENT_TRACKING,
  ...CLIENT_CONTROL,
];

export const CLIENT_COMMANDS = serverCommands('connection', [
  {
    ...CONTAINER,
    name: 'client',
    traits: { ...CONTAINER.traits, managesClients: true, isOnSentinelPort: true },
    summary: 'Manages client connections.',
    since: '2.4.0',
    subcommands: SUBCOMMANDS,
  },
]);

function parseOnOff(text: string): boolean | undefined {
  return /^on$/i.test(text) ? true : /^off$/i.test(text) ? false : undefined;
}

function argumentAt(args: readonly Buffer[], at: number): string {
  return args[at]?.toString('latin1') ?? '';
}
