// NODE_OPTIONS loads this module into every process that a test starts, directly or not. It appends
// the internal errors of a node's log to the file of the test process (internal-errors.ts). It gets
// the lines from pino's diagnostics channel, so it does not matter where the log is written.

import { subscribe } from 'node:diagnostics_channel';
import { describeInternalError } from './log-patterns.js';

// An import would load the streams and promises of node:fs into every process.
const { appendFileSync } = process.getBuiltinModule('node:fs');
const file = process.env.INTERNAL_ERRORS_FILE;
// The bugs of an earlier release cannot be fixed. See the directory in ../earlier-release.ts.
const isEarlierRelease = process.argv[1]?.includes('/kvorum-release-');

if (file !== undefined && !isEarlierRelease) {
  subscribe('tracing:pino_asJson:start', ({ instance, arguments: [fields, event] }) => {
    const { node } = instance.bindings();
    const error = node === undefined ? undefined : describeInternalError(node, event, fields);
    if (error !== undefined) appendFileSync(file, `${JSON.stringify(error)}\n`);
  });
}
