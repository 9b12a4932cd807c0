import { equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import { explainBusyMachine } from './idle-machine.ts';

const IDLE = { processors: 2, loadAverage: 0.4, busyShare: 0.03 };

test('a machine is busy if it has work, or had work in the last minute', () => {
  equal(explainBusyMachine(IDLE), undefined);
  match(explainBusyMachine({ ...IDLE, busyShare: 0.5 }) ?? '', /use 50 % of its processors/);
  match(explainBusyMachine({ ...IDLE, loadAverage: 7.5 }) ?? '', /7\.50, which is above 1$/);
});

test('the limit of the load average grows with the processors', () => {
  equal(explainBusyMachine({ ...IDLE, processors: 32, loadAverage: 7.5 }), undefined);
});
