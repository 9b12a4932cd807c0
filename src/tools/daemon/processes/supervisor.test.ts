// Tests the order in which the processes of a machine start, with child processes that fail.

import { deepEqual, equal } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { test } from 'node:test';
import { freePorts } from '../../../../test/support/free-ports.ts';
import { nodeClock } from '../../../base/host/node-clock.ts';
import { silentLog } from '../../../base/host/node-log.ts';
import { readNodeConfig } from '../../config/node-config.ts';
import { Supervisor } from './supervisor.ts';

test('a machine whose first process cannot start adds no process', async () => {
  const flags = { data: 'data', processes: '3', listen: `127.0.0.1:${await freePorts(1)}` };
  const started: number[] = [];
  const supervisor = new Supervisor({
    ...{ config: await readNodeConfig(flags, {}), stored: [2] },
    ...{ clock: nodeClock(), log: silentLog, onReady: () => undefined },
    spawn: ({ number }) => {
      started.push(number);
      return spawn('false', { stdio: ['ignore', 'ignore', 'inherit', 'ipc'] });
    },
  });
  equal(await supervisor.run(), 1);
  deepEqual(started, [1, 2]);
});
