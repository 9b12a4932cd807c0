// FUNCTION, which manages the libraries that the cluster stores (commands/scripts/libraries.ts).

import { type Glob, parseClientGlob } from '../../../base/glob.ts';
import { TimeSlices } from '../../../base/host/time-slices.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import type { ChangeLibraries } from '../../../cluster/node/store.ts';
import { dumpOfLibraries, parseDumpedLibraries } from '../../../parts/rdb/dump.ts';
import type { Handler } from '../../../redis/commands/command.ts';
import { CONTAINER } from '../../../redis/commands/command.ts';
import { wrongSubcommandReply } from '../../../redis/commands/replies/error-replies.ts';
import {
  error,
  errorWithBytes,
  map,
  OK,
  type Reply,
  simple,
} from '../../../redis/commands/replies/reply.ts';
import {
  checkTotalBytes,
  type Library,
  libraryErrorReply,
  withLibraries,
} from '../../../redis/commands/scripts/libraries.ts';
import { KEYLESS_NO_SCRIPT, STANDALONE } from '../../../redis/commands/trait-families.ts';
import {
  type ClientCall,
  rowsWith,
  type ServerRow,
  serverCommands,
} from '../../../redis/server-state/client-call.ts';
import type { RunningFunction } from '../../../redis/services/machine/machine.ts';
import { killEverywhere } from '../../../redis/services/script-requests.ts';
import { changeReply } from '../../change-reply.ts';
import { NOT_BUSY } from './script-commands.ts';

const NO_LIBRARY = error('ERR Library not found');
const BAD_CHECKSUM = error('ERR DUMP payload version or checksum are wrong');
const BAD_CONTENT = error('ERR given type is not a function');
const TOO_LARGE = error('ERR the libraries in this payload are too large [VALUE_TOO_LARGE]');
const BAD_POLICY = error(
  'ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.',
);

const subcommandRow = rowsWith({ flags: 'noscript', since: '7.0.0', traits: KEYLESS_NO_SCRIPT });
const writeSubcommandRow = rowsWith({
  flags: 'write noscript',
  tips: 'request_policy:all_shards response_policy:all_succeeded',
  since: '7.0.0',
  traits: STANDALONE,
});

const SUBCOMMANDS: readonly ServerRow[] = [
  writeSubcommandRow({
    name: 'load',
    arity: -3,
    flags: 'write denyoom noscript',
    syntax: '[REPLACE] function-code',
    summary: 'Stores a library on all nodes and returns its name.',
    async run(call) {
      const options = call.args.slice(2, -1).map((word) => word.toString('latin1'));
      const unknown = options.find((option) => option.toLowerCase() !== 'replace');
      if (unknown !== undefined) return errorWithBytes(`ERR Unknown option given: ${unknown}`);
      const library = await call.server.scripts.libraries.read(
        Buffer.from(call.args.at(-1) as Buffer),
      );
      const reply = await addLibraries(call, [library], options.length > 0);
      return reply === OK ? Buffer.from(library.name) : reply;
    },
  }),
  writeSubcommandRow({
    name: 'delete',
    arity: 3,
    syntax: 'library-name',
    summary: 'Deletes a library on all nodes.',
    async run(call) {
      const name = (call.args[2] as Buffer).toString('latin1');
      const library = (await librariesOf(call)).find((each) => each.name === name);
      if (library === undefined) return NO_LIBRARY;
      const libraryText = textOf(library);
      return await changeLibraries(call, (texts) => texts.filter((text) => text !== libraryText));
    },
  }),
  writeSubcommandRow({
    name: 'flush',
    arity: -2,
    syntax: '[ASYNC | SYNC]',
    summary: 'Deletes all libraries.',
    async run(call) {
      if (call.args.length > 3) return wrongSubcommandReply(call.args);
      if (!/^a?sync$/i.test((call.args[2] ?? 'sync').toString('latin1'))) {
        return error('ERR FUNCTION FLUSH only supports SYNC|ASYNC option');
      }
      return await changeLibraries(call, () => []);
    },
  }),
  subcommandRow({
    name: 'list',
    arity: -2,
    tips: 'nondeterministic_output_order',
    syntax: '[LIBRARYNAME library-name-pattern] [WITHCODE]',
    summary: 'Describes the libraries and their functions.',
    run: list,
  }),
  subcommandRow({
    name: 'dump',
    arity: 2,
    summary: 'Serializes all libraries for FUNCTION RESTORE, in the format of Redis.',
    run: ({ store }) => dumpOfLibraries(store.libraries.map((text) => Buffer.from(text, 'latin1'))),
  }),
  writeSubcommandRow({
    name: 'restore',
    arity: -3,
    flags: 'write denyoom noscript',
    syntax: 'serialized-value [FLUSH | APPEND | REPLACE]',
    summary: 'Restores libraries from the output of FUNCTION DUMP.',
    run: restore,
  }),
  subcommandRow({
    name: 'kill',
    arity: 2,
    flags: 'noscript allow_busy',
    tips: 'request_policy:all_shards response_policy:one_succeeded',
    summary: 'Kills slow scripts and functions on all nodes, like SCRIPT KILL.',
    run: async ({ server, store }) =>
      (await killEverywhere(server.scripts, store)) ? OK : NOT_BUSY,
  }),
  subcommandRow({
    name: 'stats',
    arity: 2,
    flags: 'noscript allow_busy',
    tips: 'nondeterministic_output request_policy:all_shards response_policy:special',
    summary: 'Shows the slow function running on this machine, and the number of functions.',
    run: stats,
  }),
];

function librariesOf({ server, store }: ClientCall): Promise<readonly Library[]> {
  return server.scripts.libraries.list(store.libraries);
}

/** Changes the libraries through consensus. Rejects with any error that `next` throws. */
async function changeLibraries({ store }: ClientCall, next: ChangeLibraries): Promise<Reply> {
  return changeReply(await store.changeLibraries(next));
}

/**
 * Signals that a change has found libraries that another client added after this node read the
 * libraries.
 */
class UnreadLibraries extends Error {
  readonly texts: readonly string[];

  constructor(texts: readonly string[]) {
    super('the libraries have changed');
    this.texts = texts;
  }
}

/** Adds function libraries. Rejects with LibraryError or TransactionAborted. */
async function addLibraries(
  call: ClientCall,
  added: readonly Library[],
  mayReplace: boolean,
): Promise<Reply> {
  for (let texts = call.store.libraries; ;) {
    const present = await call.server.scripts.libraries.list(texts);
    const byText = new Map(present.map((library) => [textOf(library), library]));
    try {
      return await changeLibraries(call, (latest) => {
        const libraries = latest.flatMap((text) => byText.get(text) ?? []);
        if (libraries.length < latest.length) throw new UnreadLibraries(latest);
        return withLibraries(libraries, added, mayReplace).map(textOf);
      });
    } catch (thrown) {
      if (!(thrown instanceof UnreadLibraries)) throw thrown;
      texts = thrown.texts;
    }
  }
}

function textOf({ text }: Library): string {
  return text.toString('latin1');
}

function withErrorReplies(run: Handler<ClientCall>): Handler<ClientCall> {
  return (call) => {
    const reply = run(call);
    return reply instanceof Promise ? reply.catch(libraryErrorReply) : reply;
  };
}

async function restore(call: ClientCall): Promise<Reply> {
  const [, , dump, word] = call.args;
  if (call.args.length > 4) return wrongSubcommandReply(call.args);
  const policy = (word ?? 'append').toString('latin1').toLowerCase();
  if (!['append', 'replace', 'flush'].includes(policy)) return BAD_POLICY;
  const texts = parseDumpedLibraries(dump as Buffer, call.server.limits.valueBytesMax);
  if (texts === 'seal') return BAD_CHECKSUM;
  if (texts === 'content') return BAD_CONTENT;
  if (texts === 'size') return TOO_LARGE;
  checkTotalBytes(sumOf(texts, ({ length }) => length));
  const restored: Library[] = [];
  const slices = new TimeSlices(call.server.clock);
  for (const text of texts) {
    restored.push(await call.server.scripts.libraries.read(text));
    await slices.next();
  }
  if (policy !== 'flush') return await addLibraries(call, restored, policy === 'replace');
  return await changeLibraries(call, () => withLibraries([], restored, false).map(textOf));
}

async function list(call: ClientCall): Promise<Reply> {
  let withCode = false;
  let glob: Glob | undefined;
  for (let at = 2; at < call.args.length; at++) {
    const word = (call.args[at] as Buffer).toString('latin1');
    if (word.toLowerCase() === 'withcode' && !withCode) withCode = true;
    else if (word.toLowerCase() === 'libraryname' && glob === undefined) {
      const pattern = call.args[++at]?.toString('latin1');
      if (pattern === undefined) return error('ERR library name argument was not given');
      glob = parseClientGlob(Buffer.from(pattern.toLowerCase(), 'latin1'));
    } else return errorWithBytes(`ERR Unknown argument ${word}`);
  }
  const libraries = (await librariesOf(call)).filter(({ name }) => {
    return glob === undefined || glob.matches(Buffer.from(name.toLowerCase()));
  });
  return libraries.map(({ name, functions, text }) => {
    const described = functions.map((each) => {
      const flags: Reply = { kind: 'set', items: each.flags.map(simple) };
      return map([
        ['name', each.name],
        ['description', each.description],
        ['flags', flags],
      ]);
    });
    const code = withCode ? [['library_code', text] as const] : [];
    return map([['library_name', name], ['engine', 'LUA'], ['functions', described], ...code]);
  });
}

async function stats(call: ClientCall): Promise<Reply> {
  const libraries = await librariesOf(call);
  const count = sumOf(libraries, ({ functions }) => functions.length);
  const [running] = (await call.server.machine.read(call, { topic: 'runningFunctions' })).flat();
  const counts = map([
    ['libraries_count', libraries.length],
    ['functions_count', count],
  ]);
  return map([
    ['running_script', running === undefined ? null : runningReply(running)],
    ['engines', map([['LUA', counts]])],
  ]);
}

function runningReply({ name, words, forMs }: RunningFunction): Reply {
  return map([
    ['name', name],
    ['command', ['FCALL', name, ...words.map((word) => Buffer.from(word, 'latin1'))]],
    ['duration_ms', Math.round(forMs)],
  ]);
}

export const FUNCTION_COMMANDS = serverCommands('scripting', [
  {
    ...CONTAINER,
    name: 'function',
    summary: 'Manages the function libraries that the cluster stores.',
    since: '7.0.0',
    complexity: 'O(1)',
    subcommands: SUBCOMMANDS.map((row) => ({
      ...row,
      run: withErrorReplies(row.run as Handler<ClientCall>),
    })),
  },
]);
