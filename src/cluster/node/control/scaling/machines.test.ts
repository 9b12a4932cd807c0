import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { machineTarget } from './machines.ts';

const member = (name: string, state: 'in' | 'leaving' | 'gone' | 'lost' = 'in') => ({
  name,
  state,
});

test('machines start before their nodes join, and stop after their nodes have left', () => {
  const three = [member('n1'), member('n2'), member('n3')];
  const present = ['n1', 'n2', 'n3'];
  deepEqual(machineTarget(three, 3), { nodes: 3, present, gone: [], lost: [] });
  deepEqual(machineTarget(three, 5), { nodes: 5, present, gone: [], lost: [] });
  const leaving = [...three, member('n4', 'leaving')];
  deepEqual(machineTarget(leaving, 3), {
    nodes: 4,
    present: [...present, 'n4'],
    gone: [],
    lost: [],
  });
  const left = [...three, member('n4', 'gone'), member('n5', 'lost')];
  deepEqual(machineTarget(left, 3), {
    nodes: 3,
    present,
    gone: ['n4', 'n5'],
    lost: ['n5'],
  });
});

test('a restarted machine is not stopped because of its earlier membership', () => {
  const left = [member('n1'), member('n2', 'gone')];
  deepEqual(machineTarget(left, 2), { nodes: 2, present: ['n1'], gone: [], lost: [] });
  const back = [...left, member('n2')];
  deepEqual(machineTarget(back, 2), { nodes: 2, present: ['n1', 'n2'], gone: [], lost: [] });
});

test('a machine stops only after all its processes have left', () => {
  const staying = [member('n1'), member('n1~2'), member('n1~3', 'gone'), member('n2', 'gone')];
  const targetWith = (state: 'leaving' | 'gone') =>
    machineTarget([...staying, member('n2~2', state)], 1);
  deepEqual(targetWith('leaving'), { nodes: 2, present: ['n1', 'n2'], gone: [], lost: [] });
  deepEqual(targetWith('gone'), { nodes: 1, present: ['n1'], gone: ['n2'], lost: [] });
});

test('a dead node that has no slots left does not stand in for a wanted node', () => {
  const dead = { ...member('n3', 'leaving'), isDrainedAndDown: true };
  const members = [member('n1'), member('n2'), dead];
  const present = ['n1', 'n2', 'n3'];
  deepEqual(machineTarget(members, 2), { nodes: 3, present, gone: [], lost: [] });
  deepEqual(machineTarget(members, 3), { nodes: 4, present, gone: [], lost: [] });
});
