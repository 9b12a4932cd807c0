// A command line with the quoting and the output of redis-cli. Each line is its own HTTP request,
// so this page holds the state that a connection would: the keyspace, and an open transaction.

import { useEffect, useRef, useState } from 'preact/hooks';
import type { CommandsResponse } from '../../api/session.ts';
import { NodeError } from '../api/node-api.ts';
import { type Command, runPipeline } from '../api/redis.ts';
import { type CurrentUser, useUser } from '../shell/contexts.ts';
import { splitWords } from '../text/command-words.ts';
import { formatCommand } from '../text/formatting.ts';
import { formatReply, isError, type Reply, textOf } from '../text/replies.ts';
import { action, dropdown, page } from '../ui/components.ts';
import { confirm } from '../ui/dialog.ts';
import { onSubmit, onText, useReport, useTask } from '../ui/hooks.ts';
import { b, button, type Child, div, form, input, p, pre, section, span } from '../ui/tags.ts';

type CommandHelp = CommandsResponse['commands'][number];

interface Exchange {
  readonly prompt: string;
  readonly line: string;
  readonly output: string;
  readonly isError: boolean;
}

const SAVED_HISTORY = 'kvorum-commands';
const LINES_MAX = 200;
const SUGGESTIONS_MAX = 8;
/** Blocking commands may wait this long, unless the user stops them. */
const TIMEOUT_MS = 3_600_000;
/** Lines that may contain a password stay out of the history. */
const SECRET = /^\W*(auth|hello|migrate|acl\W+setuser|config\W+set.*(pass|auth))/i;
const NEEDS_CONNECTION = /^(auth|hello|watch|unwatch|reset|quit)$/;

/** The state of the command line, which stays while the user visits other pages. */
const terminal = {
  exchanges: [] as readonly Exchange[],
  keyspace: undefined as string | undefined,
  /** The commands since MULTI. */
  queued: undefined as Command[] | undefined,
};

function loadHistory(user: string): string[] {
  return JSON.parse(sessionStorage.getItem(`${SAVED_HISTORY} ${user}`) ?? '[]');
}

function remember(user: string, line: string): void {
  const history = loadHistory(user);
  if (SECRET.test(line) || history.at(-1) === line || line.length > 10_000) return;
  sessionStorage.setItem(
    `${SAVED_HISTORY} ${user}`,
    JSON.stringify([...history, line].slice(-LINES_MAX)),
  );
}

async function execute(
  words: readonly Uint8Array[],
  user: CurrentUser,
  signal: AbortSignal,
): Promise<Reply> {
  const name = textOf(words[0]).toLowerCase();
  const { queued, keyspace } = terminal;
  const options = { keyspace, signal, timeoutMs: TIMEOUT_MS };
  if (NEEDS_CONNECTION.test(name) || (queued && (name === 'select' || name === 'multi'))) {
    return { error: `ERR ${name.toUpperCase()} is not available here; use a Redis client` };
  }
  if (queued !== undefined && name !== 'exec' && name !== 'discard') {
    queued.push(words);
    return { status: 'QUEUED' };
  }
  terminal.queued = undefined;
  if (queued !== undefined && name === 'discard') return { status: 'OK' };
  const replies = await runPipeline(queued ? [['MULTI'], ...queued, words] : [words], options);
  const reply = replies.find(isError) ?? replies.at(-1) ?? null;
  if (isError(reply)) return reply;
  if (name === 'multi') terminal.queued = [];
  if (name === 'select') {
    const wanted = textOf(words[1]);
    terminal.keyspace =
      user.keyspaces.find(({ number }) => number === Number(wanted))?.name ?? wanted;
  }
  return reply;
}

export function CommandLinePage(): Child {
  const user = useUser();
  const commands = useReport<CommandsResponse>('/v1/commands').data?.commands ?? [];
  const [line, setLine] = useState('');
  const [, update] = useState<unknown>();
  const task = useTask();
  const control = useRef<HTMLInputElement>(null);
  const log = useRef<HTMLDivElement>(null);
  /** How far the user has gone back in the history, and what was typed before that. */
  const historyCursor = useRef({ steps: 0, typed: '' });
  terminal.keyspace ??= user.keyspaces[0]?.name;
  const prompt = `${terminal.keyspace ?? ''}${terminal.queued ? '(TX)' : ''}>`;
  useEffect(() => control.current?.focus(), []);
  useEffect(() => log.current?.scrollTo(0, log.current.scrollHeight), [terminal.exchanges]);
  const show = (exchanges: readonly Exchange[]) => {
    terminal.exchanges = exchanges.slice(-LINES_MAX);
    update(exchanges);
  };
  const print = (reply: Reply) => {
    show([
      ...terminal.exchanges,
      { prompt, line, output: formatReply(reply), isError: isError(reply) },
    ]);
  };
  const run = (words: readonly Uint8Array[]) =>
    task.run(async (signal) => print(await execute(words, user, signal).catch(describeFailure)));
  const submit = () => {
    const words = splitWords(line);
    if (words?.length === 0 || task.isRunning) return;
    remember(user.user, line);
    historyCursor.current.steps = 0;
    setLine('');
    const name = textOf(words?.[0]).toLowerCase();
    if (words === undefined) print({ error: 'Invalid argument(s): check the quotes' });
    else if (name === 'clear') show([]);
    else if (name === 'help')
      print({ status: formatHelp(commands, line.trim().slice(name.length)) });
    else if (name === 'flushall' || name === 'flushdb') confirmFlush(name, () => run(words));
    else run(words);
  };
  const onKeyDown = (event: KeyboardEvent) => {
    const completed = event.key === 'Tab' && !event.shiftKey ? complete(commands, line) : line;
    const step = { ArrowUp: 1, ArrowDown: -1 }[event.key];
    if (completed !== line) setLine(completed);
    else if (step !== undefined) {
      const history = loadHistory(user.user);
      const typed = historyCursor.current.steps === 0 ? line : historyCursor.current.typed;
      const steps = Math.min(Math.max(historyCursor.current.steps + step, 0), history.length);
      historyCursor.current = { steps, typed };
      setLine(history[history.length - steps] ?? typed);
    } else if (event.key === 'Escape') task.stop();
    else return;
    event.preventDefault();
  };
  const choose = (name: string) => {
    terminal.keyspace = name;
    update(name);
  };
  const pick = (text: string) => {
    setLine(text);
    control.current?.focus();
  };
  const keyspaces = user.keyspaces.map(({ name }) => name);
  const actions = [
    keyspaces.length > 1 &&
      !terminal.queued &&
      dropdown(keyspaces, terminal.keyspace ?? '', choose, 'Keyspace'),
    action('Clear', () => show([])),
  ];
  const typing = {
    autocomplete: 'off',
    autocapitalize: 'none',
    spellcheck: false,
    'aria-label': 'Command',
  } as const;
  return page(
    { title: 'Command line', note: `Redis commands, run as the user ${user.user}`, actions },
    section(
      { class: 'terminal' },
      div(
        { class: 'log', role: 'log', tabIndex: 0, 'aria-label': 'Output', ref: log },
        p('Tab completes a command, ↑ and ↓ recall earlier lines, and HELP lists the commands.'),
        terminal.exchanges.map(renderExchange),
      ),
      form(
        { onSubmit: onSubmit(submit) },
        span(prompt),
        input({ ...typing, ref: control, value: line, onInput: onText(setLine), onKeyDown }),
        task.isRunning ? action('Stop', task.stop) : button('Run'),
      ),
      div(
        { class: 'hint' },
        task.isRunning ? 'Running… Escape stops waiting.' : renderHint(commands, line, pick),
      ),
    ),
  );
}

function describeFailure(error: unknown): Reply {
  if (error instanceof NodeError) return { error: `${error.message}. ${error.fix}`.trim() };
  const isStopped = error instanceof DOMException && error.name === 'AbortError';
  return {
    error: isStopped ? 'Stopped waiting. The command may have taken effect.' : String(error),
  };
}

function confirmFlush(name: string, run: () => void): void {
  const where = name === 'flushall' ? 'all keyspaces' : `the keyspace ${terminal.keyspace}`;
  const question = {
    title: `Run ${name.toUpperCase()}?`,
    text: `This deletes every key in ${where}.`,
    submitText: 'Delete all keys',
  };
  confirm(question, async () => {
    run();
    return `${name.toUpperCase()} submitted`;
  });
}

function renderExchange({ prompt, line, output, isError }: Exchange): Child {
  return div(pre(span(`${prompt} `), b(line)), pre({ class: isError ? 'error' : 'reply' }, output));
}

/** Returns the commands whose names begin with the line, in alphabetical order. */
function candidatesOf(commands: readonly CommandHelp[], line: string): string[] {
  const typed = line.trimStart().replace(/\s+/g, ' ').toUpperCase();
  const names = commands.map(({ name }) => formatCommand(name));
  return typed === '' ? [] : names.filter((name) => name.startsWith(typed)).sort();
}

/** Extends the line as far as all candidates agree. */
function complete(commands: readonly CommandHelp[], line: string): string {
  const [first, ...others] = candidatesOf(commands, line);
  if (first === undefined) return line;
  if (others.length === 0) return `${first} `;
  let common = first;
  while (!others.every((name) => name.startsWith(common))) common = common.slice(0, -1);
  return common.length > line.trimStart().length ? common : line;
}

function findHelp(commands: readonly CommandHelp[], line: string): CommandHelp | undefined {
  const [first, second] = line.trim().toLowerCase().split(/\s+/);
  return commands.find(({ name }) => name === first || name === `${first}|${second}`);
}

function formatHelp(commands: readonly CommandHelp[], topic: string): string {
  const help = findHelp(commands, topic);
  if (help !== undefined) return `${formatCommand(help.name)} ${help.syntax}\n${help.summary}`;
  const names = new Set(commands.map(({ name }) => name.split('|', 1).join().toUpperCase()));
  return `HELP NAME describes one of these commands:\n${[...names].sort().join(' ')}`;
}

function renderHint(
  commands: readonly CommandHelp[],
  line: string,
  pick: (line: string) => void,
): Child {
  const candidates = candidatesOf(commands, line);
  const help = findHelp(commands, line);
  if (help !== undefined && (candidates.length <= 1 || /\s$/.test(line))) {
    return span(b(formatCommand(help.name)), ` ${help.syntax} — ${help.summary}`);
  }
  return candidates.slice(0, SUGGESTIONS_MAX).map((name) => action(name, () => pick(`${name} `)));
}
