import { deepEqual, equal, match, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { Command } from 'commander';
import { messageOf } from '../../../base/errors.ts';
import { EXIT, exitCodeOf } from '../terminal/exit-code.ts';
import { addWaitOptions, pollWithProgress, type WaitFlags } from './migration-wait.ts';

function parse(...words: string[]) {
  return addWaitOptions(new Command()).parse(words, { from: 'user' }).opts<WaitFlags>();
}

test('--wait-timeout implies --wait, and needs a duration', () => {
  deepEqual(parse('--wait-timeout', '2m'), { wait: true, waitTimeout: 120_000 });
  throws(() => parse('--wait-timeout', '2'), /--wait-timeout "2" is not a duration/);
});

test('a wait ends after --wait-timeout, and names the last state', async () => {
  const polling = { fetch: async () => 'n4 is down', isFinished: () => false, describe: String };
  const flags = parse('--wait-timeout', '5ms');
  const error = await pollWithProgress(flags, 'n4 is down', polling).catch((each) => each);
  match(messageOf(error), /gave up waiting after 5 ms: n4 is down/);
  equal(exitCodeOf(error), EXIT.timeout);
});
