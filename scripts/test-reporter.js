// A reporter for node:test that writes one line of JSON for scripts/test-job.js: the totals and the
// processor time of the process, and the result and the times of the tests of each file.

import { readIfThere } from './checkout.js';

/** Linux counts processor time in hundredths of a second. */
const MS_PER_CLOCK_TICK = 10;

export default async function* report(events) {
  const byFile = {};
  let countedMs = 0;
  for await (const { type, data } of events) {
    if ((type === 'test:pass' || type === 'test:fail') && data.nesting === 0) {
      byFile[data.file] ??= { isOk: true, ms: 0, cpuMs: 0 };
      const result = byFile[data.file];
      const usedMs = ownMs() + childrenMs();
      result.isOk &&= type === 'test:pass';
      result.ms += data.details.duration_ms;
      result.cpuMs += usedMs - countedMs;
      countedMs = usedMs;
    }
    if (type === 'test:summary') {
      yield `${JSON.stringify({ counts: data.counts, cpuMs: ownMs() + childrenMs(), byFile })}\n`;
    }
  }
}

function ownMs() {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

/** Returns the processor time of the ended children: cutime and cstime of proc_pid_stat(5). */
function childrenMs() {
  const fields = readIfThere('/proc/self/stat')?.split(') ').at(-1).split(' ');
  return fields === undefined ? 0 : (Number(fields[13]) + Number(fields[14])) * MS_PER_CLOCK_TICK;
}
