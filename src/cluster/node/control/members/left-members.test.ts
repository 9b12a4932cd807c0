import { doesNotThrow, throws } from 'node:assert/strict';
import { test } from 'node:test';
import type { NodeId } from '../../../../base/ids.ts';
import type { AgreedTopology, ClusterMember, Membership } from '../../../topology/topology.ts';
import { checkRestartedMember } from './left-members.ts';

const STAYS_OUT = { code: 'BAD_OPTION', message: /"n3" has left/, fix: /empty data directory/ };

function check(name: string, membership: Membership, wanted?: number): void {
  const staying = ['n1', 'n1~2', 'n2'].map((each) => ({ id: each, name: each }));
  const members = [...staying, { id: name, name, membership }] as ClusterMember[];
  checkRestartedMember({ members, wanted } as unknown as AgreedTopology, name as NodeId);
}

test('a member that has left returns only while autoscaling waits for a machine', () => {
  throws(() => check('n3', 'gone'), STAYS_OUT);
  throws(() => check('n3', 'gone', 2), STAYS_OUT);
  doesNotThrow(() => check('n3', 'gone', 3));
});

test('a leaving member and a further process may restart', () => {
  doesNotThrow(() => check('n3', 'leaving'));
  doesNotThrow(() => check('n2~2', 'gone'));
});
