// Gives every `kvorum` command of the operating pages to the program's own parser, including the
// commands within sentences. operating-pages.release.test.ts runs the blocks of these pages.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { messageOf } from '../../src/base/errors.ts';
import { buildFullProgram } from '../../src/tools/cli/commands.ts';
import { runKvorum } from '../support/cluster-fixture.ts';
import { listKvorumCommands, type PrintedCommand } from '../support/printed-commands.ts';

type Parser = Awaited<ReturnType<typeof buildFullProgram>>;

const FOLDER = join(import.meta.dirname, '../../docs/operating');
const COMMANDS = readdirSync(FOLDER).flatMap((name) => {
  return listKvorumCommands(readFileSync(join(FOLDER, name), 'utf8'));
});
/** The messages for a command that lacks an argument, a value or its subcommand. */
const INCOMPLETE = /missing|not specified|\(outputHelp\)/;

function silence(parser: Parser): void {
  const ignore = () => undefined;
  parser.exitOverride().configureOutput({ writeOut: ignore, writeErr: ignore });
  for (const subcommand of parser.commands) silence(subcommand);
}

/** Returns why the parser refuses each wrong command. No action runs. */
async function listFaults(commands: readonly PrintedCommand[]): Promise<string[]> {
  const parser = await buildFullProgram();
  silence(parser);
  const accepted = new Error('the command is accepted');
  parser.hook('preAction', () => {
    throw accepted;
  });
  const faults: string[] = [];
  for (const { isComplete, words } of commands) {
    const error = await parser.parseAsync(words, { from: 'user' }).catch((error: unknown) => error);
    if (error === accepted || (!isComplete && INCOMPLETE.test(messageOf(error)))) continue;
    faults.push(`kvorum ${words.join(' ')}: ${messageOf(error)}`);
  }
  return faults;
}

test('the parser accepts every command of the operating pages', async () => {
  ok(COMMANDS.length > 100, `only ${COMMANDS.length} commands were found`);
  deepEqual(await listFaults(COMMANDS), []);
});

test('wrong commands are found in blocks and in sentences', async () => {
  const page = [
    '`kvorum leave` removes a node, and `kvorum stats` shows it. Then run\n`kvorum leave`.',
    '```sh\n. admin.env && kvorum plan --remove n4 \\\n  --yess # applies it\n```',
  ].join('\n');
  const faults = await listFaults(listKvorumCommands(page));
  equal(faults.length, 3);
  match(faults.join('\n'), /unknown option '--yess'.*unknown command 'stats'.*missing required/s);
});

test('every kvorum init succeeds, which needs more than the parser checks', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kvorum-printed-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const inits = COMMANDS.filter(({ isComplete, words }) => isComplete && words[0] === 'init');
  const founding = 'init --hosts 10.0.0.1,10.0.0.2,10.0.0.3 --out cluster';
  for (const line of new Set([founding, ...inits.map(({ words }) => words.join(' '))])) {
    const { code, stderr } = await runKvorum(line.split(' '), { cwd: directory });
    equal(code, 0, `kvorum ${line}: ${stderr}`);
  }
});
