// ACL: the users of the cluster and their permissions. A change applies on all nodes by the time of
// its reply, and is stored with the topology, so there is no file to save.

import { randomBytes } from 'node:crypto';
import { toBytes } from '../../../base/byte-text.ts';
import { integer64 } from '../../../base/integer64.ts';
import { thenOrNow } from '../../../base/maybe-promise.ts';
import {
  DEFAULT_USER,
  formatChannelRules,
  formatCommandRules,
  formatKeyRules,
  formatKeyspaceRules,
  rulesOf,
  type Selector,
  type User,
} from '../../../parts/access/user.ts';
import { CATEGORIES, hasSpace, RuleError } from '../../../parts/access/user-rules.ts';
import type { AccessLogEntry } from '../../../redis/auth/access-log.ts';
import { withCommand } from '../../../redis/commands/call.ts';
import { CONTAINER } from '../../../redis/commands/command.ts';
import type { CommandIndex } from '../../../redis/commands/command-index.ts';
import { fitsArity } from '../../../redis/commands/command-keys.ts';
import { findDenial } from '../../../redis/commands/permissions.ts';
import {
  NOT_AN_INTEGER,
  wrongSubcommandReply,
} from '../../../redis/commands/replies/error-replies.ts';
import {
  error,
  errorWithBytes,
  map,
  OK,
  type Reply,
} from '../../../redis/commands/replies/reply.ts';
import { KEYLESS_NO_SCRIPT, STANDALONE } from '../../../redis/commands/trait-families.ts';
import {
  type ClientCall,
  rowsWith,
  type ServerCommand,
  type ServerRow,
  serverCommands,
} from '../../../redis/server-state/client-call.ts';
import { mergeAccessLogs } from '../../../redis/services/machine/merged-logs.ts';
import { changeReply } from '../../change-reply.ts';

const OPEN_FLAGS = 'noscript loading stale';
const GENPASS_BITS = 256n;
const GENPASS_BITS_MAX = 4096n;
const LOG_ENTRIES = 10n;
const NO_FILE = error('ERR this node has neither an acl-file nor a password-file to load');
const NOTHING_TO_SAVE = error(
  'ERR there is no ACL file to save: ACL SETUSER changes a user on all nodes, and the cluster ' +
    'persists the change',
);

const COMMON = { traits: KEYLESS_NO_SCRIPT, since: '6.0.0' };
const open = rowsWith({ ...COMMON, flags: OPEN_FLAGS });
const admin = rowsWith({ ...COMMON, flags: `admin ${OPEN_FLAGS}` });

/** Returns the ACL commands. `index` must contain all commands by the time these run. */
export function aclCommands(index: CommandIndex<ServerCommand>): ServerCommand[] {
  return serverCommands('server', [
    {
      ...CONTAINER,
      name: 'acl',
      summary: 'Manages users and their permissions.',
      since: '6.0.0',
      subcommands: [...userRows(), ...rightsRows(index), logRow(), ...fileRows()],
    },
  ]);
}

function userRows(): ServerRow[] {
  return [
    admin({
      name: 'setuser',
      arity: -3,
      traits: { ...STANDALONE, isSecret: (_, at) => at > 1 },
      syntax: 'username [rule [rule ...]]',
      summary: 'Creates or modifies a user on all nodes.',
      async run({ args, server, session }) {
        const [name = '', ...words] = args.slice(2).map((word) => word.toString('latin1'));
        if (hasSpace(name)) return error("ERR Usernames can't contain spaces or null characters");
        try {
          const outcome = await server.access.setUser(name, words);
          if (outcome.kind === 'decided')
            server.access.logAdminAction(session, `ACL SETUSER ${name}`);
          return changeReply(outcome);
        } catch (thrown) {
          if (thrown instanceof RuleError) return errorWithBytes(`ERR ${thrown.message}`);
          throw thrown;
        }
      },
    }),
    admin({
      name: 'deluser',
      arity: -3,
      traits: { ...STANDALONE, isSecret: (_, at) => at > 1 },
      syntax: 'username [username ...]',
      summary: 'Deletes users on all nodes and returns their number.',
      async run({ args, server, session }) {
        const names = new Set(args.slice(2).map((word) => word.toString('latin1')));
        if (names.has(DEFAULT_USER)) return error("ERR The 'default' user cannot be removed");
        const known = [...names].filter((name) => server.access.findUser(name) !== undefined);
        if (known.length === 0) return 0;
        const outcome = await server.access.deleteUsers(known);
        if (outcome.kind !== 'decided') return changeReply(outcome);
        server.access.logAdminAction(session, `ACL DELUSER ${known.join(' ')}`);
        return known.length;
      },
    }),
    admin({
      name: 'getuser',
      arity: 3,
      traits: { ...KEYLESS_NO_SCRIPT, isSecret: (_, at) => at > 1 },
      syntax: 'username',
      summary: 'Describes a user.',
      run({ args, server }) {
        const user = server.access.findUser((args[2] as Buffer).toString('latin1'));
        return user === undefined ? null : userReply(user);
      },
    }),
    admin({
      name: 'list',
      arity: 2,
      summary: 'Describes all users, one per line, as in an ACL file.',
      run({ server }) {
        return server.access.users.map((user) => toBytes(`user ${user.name} ${rulesOf(user)}`));
      },
    }),
    admin({
      name: 'users',
      arity: 2,
      summary: 'Lists the names of all users.',
      run({ server }) {
        return server.access.users.map(({ name }) => toBytes(name));
      },
    }),
    open({
      name: 'whoami',
      arity: 2,
      summary: 'Returns the user name of this connection.',
      run({ session }) {
        return toBytes(session.account.name);
      },
    }),
  ];
}

function rightsRows(index: CommandIndex<ServerCommand>): ServerRow[] {
  return [
    open({
      name: 'cat',
      arity: -2,
      syntax: '[category]',
      summary: 'Lists the command categories, or the commands in a category.',
      run({ args }) {
        if (args.length > 3) return wrongSubcommandReply(args);
        const requested = args[2]?.toString('latin1');
        if (requested === undefined) return CATEGORIES;
        const category = requested.toLowerCase();
        if (!CATEGORIES.includes(category))
          return errorWithBytes(`ERR Unknown category '${requested}'`);
        const everything = index.commands.flatMap((each) => [each, ...(each.subcommands ?? [])]);
        const within = everything.filter(({ categories }) => categories.includes(`@${category}`));
        return within.map(({ name }) => name);
      },
    }),
    open({
      name: 'genpass',
      arity: -2,
      syntax: '[bits]',
      summary: 'Returns a random password, which is not stored.',
      run({ args }) {
        if (args.length > 3) return wrongSubcommandReply(args);
        const bits = args.length === 2 ? GENPASS_BITS : integer64(args[2]);
        if (bits === undefined) return NOT_AN_INTEGER;
        if (bits <= 0n || bits > GENPASS_BITS_MAX) {
          return error(
            'ERR ACL GENPASS argument must be the number of bits for the output password, ' +
              `a positive number up to ${GENPASS_BITS_MAX}`,
          );
        }
        const digits = Math.ceil(Number(bits) / 4);
        return randomBytes(Math.ceil(digits / 2))
          .toString('hex')
          .slice(0, digits);
      },
    }),
    admin({
      name: 'dryrun',
      arity: -4,
      syntax: 'username command [arg [arg ...]]',
      summary: 'Checks whether a user may run a command, without running it.',
      since: '7.0.0',
      run: (call) => dryRun(index, call),
    }),
  ];
}

function dryRun(index: CommandIndex<ServerCommand>, call: ClientCall): Reply {
  const { args, server } = call;
  const name = (args[2] as Buffer).toString('latin1');
  const rights = server.access.rightsOf(name);
  if (rights === undefined) return errorWithBytes(`ERR User '${name}' not found`);
  const words = args.slice(3);
  const found = index.find(words);
  if (found.kind !== 'command')
    return errorWithBytes(`ERR Command '${words[0]?.toString('latin1')}' not found`);
  const { command } = found;
  if (!fitsArity(command, words)) {
    return error(`ERR wrong number of arguments for '${command.name}' command`);
  }
  if (command.flags.includes('no_auth')) return OK;
  const denial = findDenial(rights, withCommand(call, command, words));
  if (denial === undefined) return OK;
  if (denial.kind === 'command') {
    return `This user has no permissions to run the '${command.name}' command`;
  }
  const before = "This user has no permissions to access the '";
  const after = `' ${denial.kind}`;
  return Buffer.concat([Buffer.from(before), denial.name, Buffer.from(after)]);
}

function logRow(): ServerRow {
  return admin({
    name: 'log',
    arity: -2,
    syntax: '[count | RESET]',
    summary: 'Lists failed logins and denied commands on this machine, newest first.',
    run(call) {
      const { args, server } = call;
      if (args.length > 3) return wrongSubcommandReply(args);
      if (args[2]?.toString('latin1').toLowerCase() === 'reset') {
        return thenOrNow(server.machine.change(call, { topic: 'resetAccessLog' }), () => OK);
      }
      const count = args.length === 2 ? LOG_ENTRIES : integer64(args[2]);
      if (count === undefined) return NOT_AN_INTEGER;
      return thenOrNow(server.machine.read(call, { topic: 'accessLog' }), (logs) => {
        return mergeAccessLogs(logs)
          .slice(0, Math.max(0, Number(count)))
          .map(logEntry);
      });
    },
  });
}

function logEntry(entry: AccessLogEntry): Reply {
  return map([
    ['count', entry.count],
    ['reason', entry.reason],
    ['context', entry.context],
    ['object', toBytes(entry.object)],
    ['username', toBytes(entry.name)],
    ['age-seconds', entry.ageSeconds.toFixed(3)],
    ['client-info', entry.client],
    ['entry-id', entry.id],
    ['timestamp-created', entry.createdAtMs],
    ['timestamp-last-updated', entry.updatedAtMs],
  ]);
}

function fileRows(): ServerRow[] {
  return [
    admin({
      name: 'load',
      arity: 2,
      traits: STANDALONE,
      summary: 'Reloads the ACL file and the password file on the nodes that have the same users.',
      async run({ server: { access }, session }) {
        if (!access.hasFiles) return NO_FILE;
        // The attempt is logged, because a load that fails may have changed some processes.
        access.logAdminAction(session, 'ACL LOAD');
        return changeReply(await access.reload());
      },
    }),
    admin({
      name: 'save',
      arity: 2,
      summary: 'Always fails, because the cluster persists its users automatically.',
      run: () => NOTHING_TO_SAVE,
    }),
  ];
}

function userReply(user: User): Reply {
  const { isOn, isOpen, secrets, rights, selectors } = user;
  const flags = [isOn ? 'on' : 'off', ...(isOpen ? ['nopass'] : [])];
  return map([
    ['flags', { kind: 'set', items: flags }],
    ['passwords', secrets],
    ...selectorFields(rights),
    ['selectors', selectors.map((selector) => map(selectorFields(selector)))],
  ]);
}

function selectorFields(selector: Selector): (readonly [Reply, Reply])[] {
  return [
    ['commands', toBytes(formatCommandRules(selector))],
    ['keys', toBytes(formatKeyRules(selector))],
    ['channels', toBytes(formatChannelRules(selector))],
    ...(selector.keyspaces === 'all'
      ? []
      : [['databases', formatKeyspaceRules(selector)] as const]),
  ];
}
