import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber } from '../../base/ids.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { Answer, Asking, ClusterView, Peers } from '../../protocol/cluster-view.ts';
import { DEFAULT_KEYSPACE, type Keyspace, SIBLINGS_KEYSPACE } from '../../protocol/keyspace.ts';
import { fromAny } from '../../protocol/quorum-requirement.ts';
import type { WriteOutcome, WriteRequest } from '../../protocol/request.ts';
import { testContext } from '../replica/test-context.ts';
import { Forwarder } from './forwarder.ts';
import { noHedges } from './hedger.ts';

const OK = { kind: 'ok', dot: { actor: 1, counter: 1 }, context: [], previous: undefined };
const wrote = (outcome: object) => ({ kind: 'wrote', outcome }) as unknown as Answer;
const LOST: Answer = { kind: 'lost', wasSent: true };
const UNSENT: Answer = { kind: 'lost', wasSent: false };
const TURNED_DOWN = { kind: 'refused', why: 'no', fix: 'Wait.' } as const;
const REFUSED: Answer = { ...TURNED_DOWN, code: 'NOT_ENOUGH_REPLICAS' };
const ELSEWHERE = wrote({ kind: 'condition-failed', previous: undefined });
const REPLICA = { time: 7 };
const TERMS = { keyspace: DEFAULT_KEYSPACE, need: fromAny(2) };
const PUT = { kind: 'put', value: Buffer.from('v'), expiresAt: 0 } as const;
const DELETE = { kind: 'delete' } as const;
const EXPIRE = { kind: 'expire', expiresAt: 5 } as const;
const LONELY = wrote({ kind: 'not-applied', needed: 2, got: 1 });
const WRITTEN = wrote({ ...OK, receipt: { nodes: ['a'], durability: 'fsync', epoch: 1 } });
const UNSURE = wrote({ kind: 'indeterminate', needed: 2, got: 1 });

/** By default the peers have the capabilities of release 967a4e78. */
function contextWith(own: Parameters<typeof testContext>[0]) {
  const supports: Peers['supports'] = (_, capability) => capability !== 'receiver-clock';
  return testContext({ ...own, peers: { supports, ...own.peers } });
}

function viewOf(parts: Partial<ClusterView> = {}): ClusterView {
  const well = { isAlive: () => true, isSlow: () => false, isDiskFull: () => false };
  const dataCenterOf = () => 'here';
  return { memberCount: 3, epoch: 1, dataCenterOf, ...well, ...parts } as unknown as ClusterView;
}

/**
 * Each case lists the response of each primary, the number of primaries contacted, and the outcome.
 */
const WRITES: readonly (readonly [what: string, Answer[], asked: number, WriteOutcome['kind']])[] =
  [
    ['the first writes it', [WRITTEN, WRITTEN], 1, 'ok'],
    ['the first never got it', [UNSENT, WRITTEN], 2, 'ok'],
    ['the first is no primary', [REFUSED, WRITTEN], 2, 'ok'],
    ['the first sees nobody else', [LONELY, WRITTEN], 2, 'ok'],
    ['nobody sees enough others', [LONELY, LONELY], 2, 'not-applied'],
    ['the first is lost with it', [LOST, WRITTEN], 1, 'indeterminate'],
    ['the first is not sure', [UNSURE, WRITTEN], 1, 'indeterminate'],
    ['the second is lost with it', [LONELY, LOST], 2, 'indeterminate'],
  ];

for (const [what, answers, asked, kind] of WRITES) {
  test(`a write is forwarded: ${what}`, async () => {
    const heard: MemberIndex[] = [];
    const peers: Asking = {
      ask: ([member = -1], { onAnswer }) => {
        heard.push(member);
        queueMicrotask(() => onAnswer(member, answers[member] as Answer));
      },
    };
    const view = viewOf();
    const forwarder = new Forwarder(contextWith({ view, peers, replica: REPLICA }), noHedges());
    const request: WriteRequest = {
      keyspace: 0 as KeyspaceNumber,
      key: Buffer.from('a'),
      change: PUT,
    };
    const outcome = await forwarder.write(TERMS, request, [0, 1]);
    assert.equal(outcome.kind, kind);
    assert.equal(heard.length, asked);
  });
}

/**
 * The first primary is lost after receiving the write. The response of the second primary decides
 * the outcome.
 */
const SECOND_ATTEMPTS: readonly (readonly [
  what: string,
  keyspace: Keyspace,
  request: Pick<WriteRequest, 'change' | 'returnPrevious'>,
  second: Answer,
  kind: WriteOutcome['kind'],
  asked: number,
])[] = [
  ['a delete is done now', DEFAULT_KEYSPACE, { change: DELETE }, WRITTEN, 'ok', 2],
  ['also where siblings are kept', SIBLINGS_KEYSPACE, { change: DELETE }, WRITTEN, 'ok', 2],
  ['an expiry is set now', DEFAULT_KEYSPACE, { change: EXPIRE }, WRITTEN, 'ok', 2],
  ['something newer stands', DEFAULT_KEYSPACE, { change: DELETE }, ELSEWHERE, 'indeterminate', 2],
  ['nobody takes it', DEFAULT_KEYSPACE, { change: DELETE }, LONELY, 'indeterminate', 2],
  [
    'an expiry would be a sibling',
    SIBLINGS_KEYSPACE,
    { change: EXPIRE },
    WRITTEN,
    'indeterminate',
    1,
  ],
  [
    'a value would stand there twice',
    SIBLINGS_KEYSPACE,
    { change: PUT },
    WRITTEN,
    'indeterminate',
    1,
  ],
  [
    'what was there before is gone',
    DEFAULT_KEYSPACE,
    { change: DELETE, returnPrevious: true },
    WRITTEN,
    'indeterminate',
    1,
  ],
];

for (const [what, keyspace, wanted, second, kind, asked] of SECOND_ATTEMPTS) {
  test(`the first primary fails during ${wanted.change.kind}: ${what}`, async () => {
    const sent: WriteRequest[] = [];
    const peers: Asking = {
      ask: ([member = -1], { request, onAnswer }) => {
        sent.push(request as unknown as WriteRequest);
        queueMicrotask(() => onAnswer(member, member === 0 ? LOST : second));
      },
    };
    const view = viewOf();
    const forwarder = new Forwarder(contextWith({ view, peers, replica: REPLICA }), noHedges());
    const request = { keyspace: keyspace.number, key: Buffer.from('a'), ...wanted };
    const outcome = await forwarder.write({ ...TERMS, keyspace }, request, [0, 1]);
    assert.equal(outcome.kind, kind);
    if (outcome.kind === 'indeterminate') assert.equal(outcome.needed, 2);
    const [first, ...again] = sent;
    assert.equal(again.length, asked - 1);
    assert.equal(first?.before, undefined);
    for (const { before } of again) assert.ok(before !== undefined && before > 7);
  });
}

test('a write that was not applied reports the full disk', async () => {
  const answers: Answer[] = [{ ...TURNED_DOWN, code: 'DISK_FULL' }, REFUSED];
  const peers: Asking = {
    ask: ([member = -1], { onAnswer }) =>
      queueMicrotask(() => onAnswer(member, answers[member] as Answer)),
  };
  const view = viewOf();
  const forwarder = new Forwarder(contextWith({ view, peers, replica: REPLICA }), noHedges());
  const request = { change: { kind: 'delete' } } as unknown as WriteRequest;
  const why = { code: 'DISK_FULL', message: 'no (Wait.)' };
  const outcome = await forwarder.write(TERMS, request, [0, 1]);
  assert.deepEqual(outcome, { kind: 'not-applied', needed: 2, got: 0, why });
});

test("a write that was not applied reports the last node's missing quorum", async () => {
  const peers: Asking = {
    ask: (_, { onAnswer }) => queueMicrotask(() => onAnswer(0, LONELY)),
  };
  const view = viewOf();
  const forwarder = new Forwarder(contextWith({ view, peers, replica: REPLICA }), noHedges());
  const request = { change: { kind: 'delete' } } as unknown as WriteRequest;
  assert.deepEqual(await forwarder.write(TERMS, request, [0]), {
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
  request: Partial<WriteRequest>,
  asked: readonly MemberIndex[],
])[] = [
  ['all are well', {}, { change: PUT }, [0, 1, 2]],
  ['the disk of one is full', { isDiskFull: (member) => member === 0 }, { change: PUT }, [1, 2, 0]],
  ['two are slow', { isSlow: (member) => member < 2 }, { change: PUT }, [2, 0, 1]],
  ['one is dead', { isAlive: (member) => member !== 1 }, { change: PUT }, [0, 2]],
  [
    'the first is full, and the write depends on the value',
    { isDiskFull: (member) => member === 0 },
    { change: PUT, condition: 'absent' },
    [0, 1, 2],
  ],
];

for (const [what, unfit, request, asked] of ORDERS) {
  test(`a write is forwarded to ${asked.join(', ')} when ${what}`, async () => {
    const heard: MemberIndex[] = [];
    const peers: Asking = {
      ask: ([member = -1], { onAnswer }) => {
        heard.push(member);
        queueMicrotask(() => onAnswer(member, REFUSED));
      },
    };
    const forwarder = new Forwarder(
      contextWith({ view: viewOf(unfit), peers, replica: REPLICA }),
      noHedges(),
    );
    await forwarder.write(TERMS, request as WriteRequest, [0, 1, 2]);
    assert.deepEqual(heard, asked);
  });
}

test('if the leader is overloaded, only blind writes go to another primary', async () => {
  for (const [condition, asked] of [
    ['absent', [0]],
    [undefined, [0, 1]],
  ] as const) {
    const heard: MemberIndex[] = [];
    const peers: Asking = {
      ask: ([member = -1], { onAnswer }) => {
        heard.push(member);
        const refused: Answer = { ...TURNED_DOWN, code: 'OVERLOADED' };
        queueMicrotask(() => onAnswer(member, member === 0 ? refused : WRITTEN));
      },
    };
    const context = contextWith({ view: viewOf(), peers, replica: REPLICA });
    const request = { change: PUT, condition } as unknown as WriteRequest;
    await new Forwarder(context, noHedges()).write(TERMS, request, [0, 1]);
    assert.deepEqual(heard, asked);
  }
});

test('a read-modify-write is sent only to nodes that support it', async () => {
  const heard: MemberIndex[] = [];
  const peers = {
    ask: ([member = -1], { onAnswer }) => {
      heard.push(member);
      queueMicrotask(() => onAnswer(member, WRITTEN));
    },
    supports: (member, capability) => member === 1 && capability === 'edits',
  } satisfies Asking & Pick<Peers, 'supports'>;
  const forwarder = new Forwarder(
    contextWith({ view: viewOf(), peers, replica: REPLICA }),
    noHedges(),
  );
  const change = { kind: 'edit', name: 'add', words: [Buffer.from('1')] } as const;
  const request = { keyspace: 0 as KeyspaceNumber, key: Buffer.from('a'), change };
  assert.equal((await forwarder.write(TERMS, request, [0, 1])).kind, 'ok');
  assert.deepEqual(heard, [1]);
});

const CLOCK: Answer = { kind: 'clock', ms: 5_000_000 };
const LATE_BEFORE: Answer = {
  ...{ kind: 'refused', code: 'NOT_ENOUGH_REPLICAS', fix: 'Send it again.' },
  why: 'the write came 5001 ms late, when its sender had given up',
};

/**
 * Each case lists the successive responses of a live leader, starting with the response to
 * `read-clock`, and the outcome.
 */
const LIVE_LEADERS: readonly (readonly [what: string, Answer[], outcome: string])[] = [
  ['has restarted since its clock was read', [CLOCK, CLOCK, WRITTEN], 'ok'],
  ['finds the write late twice', [CLOCK, CLOCK, CLOCK], 'OVERLOADED'],
  ['finds it late, in the words of the previous release', [CLOCK, LATE_BEFORE], 'OVERLOADED'],
  ['does not tell its clock', [LOST], 'NO_ANSWER'],
];

for (const [what, answers, expected] of LIVE_LEADERS) {
  test(`no other primary decides SET NX while the leader ${what}`, async () => {
    const heard: MemberIndex[] = [];
    const peers = {
      ask: ([member = -1], { onAnswer }) => {
        const answer = answers[heard.push(member) - 1] ?? WRITTEN;
        queueMicrotask(() => onAnswer(member, answer));
      },
      supports: () => true,
    } satisfies Asking & Pick<Peers, 'supports'>;
    const context = contextWith({ view: viewOf(), peers, replica: REPLICA, requestMs: 60_000 });
    const request = { change: PUT, condition: 'absent' } as unknown as WriteRequest;
    const outcome = await new Forwarder(context, noHedges()).write(TERMS, request, [0, 1]);
    assert.equal(outcome.kind === 'not-applied' ? outcome.why?.code : outcome.kind, expected);
    assert.deepEqual(heard, Array(answers.length).fill(0));
  });
}
