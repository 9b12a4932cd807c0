// The runner loads this module into the processes of functional tests, through NODE_OPTIONS. Their
// nodes live for seconds, and would spend a quarter of their processor time on optimizing functions
// that never repay it. With these flags, V8 optimizes only the hottest functions.
//
// V8 rejects code that was cached under other flags, including the modules of Node.js. So the flags
// are set when the node has loaded its code, and opens its first port.

import { subscribe, unsubscribe } from 'node:diagnostics_channel';

const LISTEN_CHANNEL = 'tracing:net.server.listen:asyncStart';
const FLAGS = [
  '--invocation-count-for-osr=15000',
  '--invocation-count-for-maglev=4000',
  '--invocation-count-for-turbofan=100000',
];

function setFlags() {
  unsubscribe(LISTEN_CHANNEL, setFlags);
  for (const flag of FLAGS) process.getBuiltinModule('node:v8').setFlagsFromString(flag);
}

if (['start', 'dev-node'].includes(process.argv[2])) subscribe(LISTEN_CHANNEL, setFlags);
