// Tests that the commands which the program suggests run in the shell that has started it.

import { equal, match } from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import { adaptCommands } from '../../src/tools/cli/terminal/suggested-commands.ts';

test('an error suggests npx to a user of npx', () => {
  const options = { cwd: join(import.meta.dirname, '../..'), encoding: 'utf8' } as const;
  const { stderr } = spawnSync('npx', ['--offline', 'kvorum', 'remove'], options);
  match(stderr, /fix: {2}npx kvorum leave NODE.*\(npx kvorum docs BAD_OPTION\)/s);
});

test('only commands are rewritten, and only under npm', () => {
  const unchanged = 'npx kvorum dev has .kvorum or /opt/kvorum and';
  const message = `${unchanged} kvorum --help`;
  const env = { npm_lifecycle_script: 'node scripts/start.js' };
  equal(adaptCommands(message, env), `${unchanged} npx kvorum --help`);
  equal(adaptCommands(message, {}), message);
});
