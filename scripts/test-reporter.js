// A reporter for node:test that writes one line of JSON for scripts/test-job.js: the totals of the
// process, and the milliseconds that the tests of each file took.

export default async function* report(events) {
  const msByFile = {};
  for await (const { type, data } of events) {
    if ((type === 'test:pass' || type === 'test:fail') && data.nesting === 0) {
      msByFile[data.file] = (msByFile[data.file] ?? 0) + data.details.duration_ms;
    }
    if (type === 'test:summary') yield `${JSON.stringify({ counts: data.counts, msByFile })}\n`;
  }
}
