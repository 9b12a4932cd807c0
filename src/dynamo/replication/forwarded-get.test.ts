import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SimWorld } from '../../../sim/world/sim-host.ts';
import { testContext } from '../../../test/support/replication/test-context.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import type { MemberIndex } from '../protocol/addressing.ts';
import type { ClusterView } from '../protocol/cluster-view.ts';
import { LeaderClocks } from '../protocol/leader-clocks.ts';
import type { PeerResponse, RequestSender } from '../protocol/peers.ts';
import { fromAny } from '../protocol/quorum-requirement.ts';
import type { GetRequest } from '../protocol/request.ts';
import { Forwarder } from './quorum/forwarder.ts';
import { noHedges } from './quorum/hedger.ts';

const REQUEST: GetRequest = { keyspace: 0 as KeyspaceNumber, key: Buffer.from('k') };
const MISSING = { kind: 'got', outcome: { kind: 'missing' } } as unknown as PeerResponse;
const NO_QUORUM = { kind: 'got', outcome: { kind: 'no-answer' } } as unknown as PeerResponse;
const INVALID: PeerResponse = {
  kind: 'refused',
  code: 'BAD_OPTION',
  why: 'no',
  fix: 'Ask for less.',
};
const BUSY: PeerResponse = { ...INVALID, code: 'OVERLOADED' };
const LOST: PeerResponse = { kind: 'lost', wasSent: true };

type Behaviour = readonly [response: PeerResponse, afterMs: number];

/**
 * Each case lists the response and delay of each primary, the primaries contacted, the outcome and
 * its time limit.
 */
const READS: readonly (readonly [
  what: string,
  behaviours: readonly Behaviour[],
  asked: readonly MemberIndex[],
  kind: string,
  withinMs: number,
])[] = [
  [
    'the first primary responds',
    [
      [MISSING, 1],
      [MISSING, 1],
    ],
    [0],
    'missing',
    2,
  ],
  [
    'the first primary is unreachable',
    [
      [LOST, 1],
      [MISSING, 1],
    ],
    [0, 1],
    'missing',
    3,
  ],
  [
    'the first primary is overloaded',
    [
      [BUSY, 1],
      [MISSING, 1],
    ],
    [0, 1],
    'missing',
    3,
  ],
  [
    'the first primary has no quorum',
    [
      [NO_QUORUM, 1],
      [MISSING, 1],
    ],
    [0, 1],
    'missing',
    3,
  ],
  [
    'no primary has a quorum',
    [
      [NO_QUORUM, 1],
      [NO_QUORUM, 1],
    ],
    [0, 1],
    'no-answer',
    3,
  ],
  [
    'the first primary hangs',
    [
      [LOST, 900],
      [MISSING, 1],
    ],
    [0, 1],
    'missing',
    20,
  ],
  [
    'the request is invalid',
    [
      [INVALID, 1],
      [MISSING, 1],
    ],
    [0],
    'BAD_OPTION',
    2,
  ],
];

for (const [what, behaviours, asked, kind, withinMs] of READS) {
  test(`a read is forwarded: ${what}`, async () => {
    const world = new SimWorld(1);
    const { clock } = world.node('n1').boot();
    const contacted: MemberIndex[] = [];
    const peers: RequestSender = {
      sendRequest: ([member = -1], call) => {
        contacted.push(member);
        const [response, afterMs] = behaviours[member] as Behaviour;
        clock.after(afterMs, () => call.onResponse(member, response));
      },
    };
    const view = {
      memberCount: 2,
      isAlive: () => true,
      isSlow: () => false,
      dataCenterOf: () => 'here',
    } as unknown as ClusterView;
    const context = testContext({ view, clock, peers });
    const forwarder = new Forwarder(context, noHedges(), new LeaderClocks(context));
    const fromMs = world.nowMs;
    const read = forwarder.get(fromAny(2), REQUEST, [0, 1]);
    const ended = read.then(
      (outcome) => outcome.kind,
      (error) => error.code,
    );
    assert.equal(await world.settle(ended, 5_000), kind);
    assert.ok(world.nowMs - fromMs <= withinMs, `${world.nowMs - fromMs} ms`);
    assert.deepEqual(contacted, asked);
  });
}
