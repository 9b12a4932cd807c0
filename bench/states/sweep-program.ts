// The process of `npm run bench -- states`. It prints the comparisons that exceed their limit,
// under the exception of the manual that covers them, and fails if no exception does.

import { installStepCounter } from '../../sim/sweep/step-counter.ts';
import { findException } from './exceptions.ts';

installStepCounter();
const { listComparisons } = await import('./comparisons.ts');
const { StateSweep } = await import('./state-sweep.ts');

const [form, command = ''] = process.argv.slice(2);
const selected = listComparisons(form === 'full' ? 'full' : 'quick').filter((each) => {
  return command === '' || each.command === command.toLowerCase();
});
if (selected.length === 0) {
  console.error(`No comparison has the command "${command}". --full has all commands.`);
  process.exit(2);
}

const sweep = new StateSweep();
for (const [exception, comparisons] of Map.groupBy(selected, findException)) {
  const findings = await sweep.runAll(comparisons);
  const title =
    exception === undefined ? 'No exception' : `${exception.commands}: ${exception.reason}`;
  console.log(`${title} (${findings.length} of ${comparisons.length} comparisons are costly)`);
  for (const finding of findings) console.log(`  ${finding}`);
  if (exception === undefined && findings.length > 0) process.exitCode = 1;
}
