import assert from 'node:assert/strict';
import { test } from 'node:test';
import { testContext } from '../../../../test/support/replication/test-context.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import { DEFAULT_KEYSPACE, type Keyspace, SIBLINGS_KEYSPACE } from '../../protocol/keyspace.ts';
import { LATE_WRITE_REFUSAL } from '../../protocol/late-write.ts';
import { LeaderClocks } from '../../protocol/leader-clocks.ts';
import type { PeerResponse, RequestSender } from '../../protocol/peers.ts';
import { fromAny } from '../../protocol/quorum-requirement.ts';
import type { IssuedWrite, WriteOutcome } from '../../protocol/request.ts';
import { WAITING_CLIENT } from '../../protocol/write-guard.ts';
import { StaleWriteGuard } from '../replica/stale-write-guard.ts';
import { Forwarder } from './forwarder.ts';
import { noHedges } from './hedger.ts';

const OK = { kind: 'ok', dot: { actor: 1, counter: 1 }, context: [], previous: undefined };
const wrote = (outcome: object) => ({ kind: 'wrote', outcome }) as unknown as PeerResponse;
const LOST: PeerResponse = { kind: 'lost', wasSent: true };
const UNSENT: PeerResponse = { kind: 'lost', wasSent: false };
const REJECTION = { kind: 'refused', why: 'no', fix: 'Wait.' } as const;
const REFUSED: PeerResponse = { ...REJECTION, code: 'NOT_ENOUGH_REPLICAS' };
const CONDITION_FAILED = wrote({ kind: 'condition-failed', previous: undefined });
const CLOCK: PeerResponse = { kind: 'clock', ms: 5_000_000 };
const issuer = WAITING_CLIENT;
const GUARDED = testContext({ engine: { newestTime: () => 0 }, rebuild: {} });
const REPLICA = { time: 7, guard: new StaleWriteGuard(GUARDED, GUARDED.admission.pauses) };
const OPTIONS = { keyspace: DEFAULT_KEYSPACE, need: fromAny(2) };
const PUT = { kind: 'put', value: Buffer.from('v'), expiresAt: 0 } as const;
const DELETE = { kind: 'delete' } as const;
const EXPIRE = { kind: 'expire', expiresAt: 5 } as const;
const NO_QUORUM = wrote({ kind: 'not-applied', needed: 2, got: 1 });
const WRITTEN = wrote({ ...OK, receipt: { nodes: ['a'], durability: 'fsync', epoch: 1 } });
const INDETERMINATE = wrote({ kind: 'indeterminate', needed: 2, got: 1 });

/** Returns a context whose peers report their clocks, and pass other requests to `own.peers`. */
function contextWith(own: Parameters<typeof testContext>[0] & { peers: RequestSender }) {
  const sendRequest: RequestSender['sendRequest'] = (members, call) => {
    if (call.request.kind !== 'read-clock') return own.peers.sendRequest(members, call);
    for (const member of members) call.onResponse(member, CLOCK);
  };
  return testContext({ ...own, peers: { sendRequest } });
}

function forwarderOf(context: ReturnType<typeof testContext>): Forwarder {
  return new Forwarder(context, noHedges(), new LeaderClocks(context));
}

function viewOf(parts: Partial<ClusterView> = {}): ClusterView {
  const well = { isAlive: () => true, isSlow: () => false, rejectsWrites: () => false };
  const dataCenterOf = () => 'here';
  const hasRelease = () => true;
  return {
    memberCount: 3,
    epoch: 1,
    dataCenterOf,
    hasRelease,
    ...well,
    ...parts,
  } as unknown as ClusterView;
}

/**
 * Each case lists the response of each primary, the number of primaries contacted, and the outcome.
 */
const WRITES: readonly (readonly [
  what: string,
  PeerResponse[],
  asked: number,
  WriteOutcome['kind'],
])[] = [
  ['the first node writes it', [WRITTEN, WRITTEN], 1, 'ok'],
  ['the first node never received it', [UNSENT, WRITTEN], 2, 'ok'],
  ['the first node is not a primary', [REFUSED, WRITTEN], 2, 'ok'],
  ['the first node has no quorum', [NO_QUORUM, WRITTEN], 2, 'ok'],
  ['no node has a quorum', [NO_QUORUM, NO_QUORUM], 2, 'not-applied'],
  ['the first node is lost after receiving it', [LOST, WRITTEN], 1, 'indeterminate'],
  ['the first node reports an indeterminate outcome', [INDETERMINATE, WRITTEN], 1, 'indeterminate'],
  ['the second node is lost after receiving it', [NO_QUORUM, LOST], 2, 'indeterminate'],
];

for (const [what, answers, asked, kind] of WRITES) {
  test(`a write is forwarded: ${what}`, async () => {
    const contacted: MemberIndex[] = [];
    const peers: RequestSender = {
      sendRequest: ([member = -1], { onResponse }) => {
        contacted.push(member);
        queueMicrotask(() => onResponse(member, answers[member] as PeerResponse));
      },
    };
    const view = viewOf();
    const forwarder = forwarderOf(contextWith({ view, peers, replica: REPLICA }));
    const request: IssuedWrite = {
      keyspace: 0 as KeyspaceNumber,
      key: Buffer.from('a'),
      change: PUT,
      issuer,
    };
    const outcome = await forwarder.write(OPTIONS, request, [0, 1]);
    assert.equal(outcome.kind, kind);
    assert.equal(contacted.length, asked);
  });
}

/**
 * The first primary is lost after receiving the write. The response of the second primary decides
 * the outcome.
 */
const SECOND_ATTEMPTS: readonly (readonly [
  what: string,
  keyspace: Keyspace,
  request: Pick<IssuedWrite, 'change' | 'returnPrevious'>,
  second: PeerResponse,
  kind: WriteOutcome['kind'],
  asked: number,
])[] = [
  ['the delete is retried', DEFAULT_KEYSPACE, { change: DELETE }, WRITTEN, 'ok', 2],
  ['it is also retried with siblings', SIBLINGS_KEYSPACE, { change: DELETE }, WRITTEN, 'ok', 2],
  ['the expiry is retried', DEFAULT_KEYSPACE, { change: EXPIRE }, WRITTEN, 'ok', 2],
  [
    'a newer write exists',
    DEFAULT_KEYSPACE,
    { change: DELETE },
    CONDITION_FAILED,
    'indeterminate',
    2,
  ],
  [
    'no node accepts the retry',
    DEFAULT_KEYSPACE,
    { change: DELETE },
    NO_QUORUM,
    'indeterminate',
    2,
  ],
  [
    'a retry would create a sibling',
    SIBLINGS_KEYSPACE,
    { change: EXPIRE },
    WRITTEN,
    'indeterminate',
    1,
  ],
  [
    'a retry would duplicate the value',
    SIBLINGS_KEYSPACE,
    { change: PUT },
    WRITTEN,
    'indeterminate',
    1,
  ],
  [
    'the previous value is gone',
    DEFAULT_KEYSPACE,
    { change: DELETE, returnPrevious: true },
    WRITTEN,
    'indeterminate',
    1,
  ],
];

for (const [what, keyspace, wanted, second, kind, asked] of SECOND_ATTEMPTS) {
  test(`the first primary fails during ${wanted.change.kind}: ${what}`, async () => {
    const sent: IssuedWrite[] = [];
    const peers: RequestSender = {
      sendRequest: ([member = -1], { request, onResponse }) => {
        sent.push(request as unknown as IssuedWrite);
        queueMicrotask(() => onResponse(member, member === 0 ? LOST : second));
      },
    };
    const view = viewOf();
    const forwarder = forwarderOf(contextWith({ view, peers, replica: REPLICA }));
    const request = { keyspace: keyspace.number, key: Buffer.from('a'), issuer, ...wanted };
    const outcome = await forwarder.write({ ...OPTIONS, keyspace }, request, [0, 1]);
    assert.equal(outcome.kind, kind);
    if (outcome.kind === 'indeterminate') assert.equal(outcome.needed, 2);
    const [first, ...again] = sent;
    assert.equal(again.length, asked - 1);
    assert.equal(first?.before, undefined);
    for (const { before } of again) assert.ok(before !== undefined && before > 7);
  });
}

test('a write that was not applied reports the full disk', async () => {
  const answers: PeerResponse[] = [{ ...REJECTION, code: 'DISK_FULL' }, REFUSED];
  const peers: RequestSender = {
    sendRequest: ([member = -1], { onResponse }) =>
      queueMicrotask(() => onResponse(member, answers[member] as PeerResponse)),
  };
  const view = viewOf();
  const forwarder = forwarderOf(contextWith({ view, peers, replica: REPLICA }));
  const request = { change: { kind: 'delete' }, issuer } as unknown as IssuedWrite;
  const why = { code: 'DISK_FULL', message: 'no (Wait.)' };
  const outcome = await forwarder.write(OPTIONS, request, [0, 1]);
  assert.deepEqual(outcome, { kind: 'not-applied', needed: 2, got: 0, why });
});

test("a write that was not applied reports the last node's missing quorum", async () => {
  const peers: RequestSender = {
    sendRequest: (_, { onResponse }) => queueMicrotask(() => onResponse(0, NO_QUORUM)),
  };
  const view = viewOf();
  const forwarder = forwarderOf(contextWith({ view, peers, replica: REPLICA }));
  const request = { change: { kind: 'delete' }, issuer } as unknown as IssuedWrite;
  assert.deepEqual(await forwarder.write(OPTIONS, request, [0]), {
    kind: 'not-applied',
    needed: 2,
    got: 1,
  });
});

/**
 * Each case lists the unhealthy nodes and the order in which nodes are tried when all reject the
 * write.
 */
const ORDERS: readonly (readonly [
  what: string,
  view: Partial<ClusterView>,
  request: Partial<IssuedWrite>,
  asked: readonly MemberIndex[],
])[] = [
  ['all nodes are healthy', {}, { change: PUT }, [0, 1, 2]],
  ['one disk is full', { rejectsWrites: (member) => member === 0 }, { change: PUT }, [1, 2, 0]],
  ['two nodes are slow', { isSlow: (member) => member < 2 }, { change: PUT }, [2, 0, 1]],
  ['one node is down', { isAlive: (member) => member !== 1 }, { change: PUT }, [0, 2]],
  [
    'the first disk is full and the write is conditional',
    { rejectsWrites: (member) => member === 0 },
    { change: PUT, condition: 'absent' },
    [0, 1, 2],
  ],
];

for (const [what, unfit, request, asked] of ORDERS) {
  test(`a write is forwarded to ${asked.join(', ')} when ${what}`, async () => {
    const contacted: MemberIndex[] = [];
    const peers: RequestSender = {
      sendRequest: ([member = -1], { onResponse }) => {
        contacted.push(member);
        queueMicrotask(() => onResponse(member, REFUSED));
      },
    };
    const forwarder = forwarderOf(contextWith({ view: viewOf(unfit), peers, replica: REPLICA }));
    await forwarder.write(OPTIONS, { ...request, issuer } as IssuedWrite, [0, 1, 2]);
    assert.deepEqual(contacted, asked);
  });
}

test('if the leader is overloaded, only blind writes go to another primary', async () => {
  for (const [condition, asked] of [
    ['absent', [0]],
    [undefined, [0, 1]],
  ] as const) {
    const contacted: MemberIndex[] = [];
    const peers: RequestSender = {
      sendRequest: ([member = -1], { onResponse }) => {
        contacted.push(member);
        const refused: PeerResponse = { ...REJECTION, code: 'OVERLOADED' };
        queueMicrotask(() => onResponse(member, member === 0 ? refused : WRITTEN));
      },
    };
    const context = contextWith({ view: viewOf(), peers, replica: REPLICA });
    const request = { change: PUT, condition, issuer } as unknown as IssuedWrite;
    await forwarderOf(context).write(OPTIONS, request, [0, 1]);
    assert.deepEqual(contacted, asked);
  }
});

/**
 * Each case lists the successive responses of a live leader, starting with the response to
 * `read-clock`, and the outcome.
 */
const LIVE_LEADERS: readonly (readonly [what: string, PeerResponse[], outcome: string])[] = [
  ['has restarted since its clock was read', [CLOCK, CLOCK, WRITTEN], 'ok'],
  ['was paused before the write arrived', [CLOCK, CLOCK, CLOCK, WRITTEN], 'ok'],
  ['was paused while the write waited there', [CLOCK, LATE_WRITE_REFUSAL, WRITTEN], 'ok'],
  ['keeps rejecting the write as late', [CLOCK, CLOCK, CLOCK, CLOCK, CLOCK], 'OVERLOADED'],
  ['does not report its clock', [LOST], 'NO_ANSWER'],
];

for (const [what, answers, expected] of LIVE_LEADERS) {
  test(`no other primary decides SET NX while the leader ${what}`, async () => {
    const contacted: MemberIndex[] = [];
    const peers = {
      sendRequest: ([member = -1], { onResponse }) => {
        const response = answers[contacted.push(member) - 1] ?? WRITTEN;
        queueMicrotask(() => onResponse(member, response));
      },
    } satisfies RequestSender;
    const context = testContext({ view: viewOf(), peers, replica: REPLICA, requestMs: 60_000 });
    const request = { change: PUT, condition: 'absent', issuer } as unknown as IssuedWrite;
    const outcome = await forwarderOf(context).write(OPTIONS, request, [0, 1]);
    assert.equal(outcome.kind === 'not-applied' ? outcome.why?.code : outcome.kind, expected);
    assert.deepEqual(contacted, Array(answers.length).fill(0));
  });
}
