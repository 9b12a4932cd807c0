import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { withoutRunnerFlags, withoutRunnerVariables } from './inherited-options.ts';

test('a child inherits the flags of an operator, but never waits for a debugger', () => {
  const kept = ['--max-old-space-size=64', '--import', './agent.js', '--inspect=127.0.0.1:0'];
  const removed = ['--inspect', '--inspect=9230', '--inspect-brk=0', '--inspect-wait', '--watch'];
  deepEqual(withoutRunnerFlags([...removed, ...kept]), kept);
});

test('a quoted word of NODE_OPTIONS stays whole', () => {
  const kept = String.raw`--require "/a --inspect \" b.js" --title="c  d"`;
  const NODE_OPTIONS = `--inspect-brk ${kept} "--inspect"`;
  equal(withoutRunnerVariables({ NODE_OPTIONS }).NODE_OPTIONS, kept);
});
