import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { ClientQueue } from './client-queue.ts';
import { Proposal, type ProposalResult } from './proposal.ts';

/** `slow` waits before it submits, `silent` never submits, and the leader does the rest once. */
const BEHAVIOURS = ['plain', 'slow', 'silent', 'declined', 'refused', 'large'] as const;
type Behaviour = (typeof BEHAVIOURS)[number];

const BUDGET_MS = 100;

function executed(isDeclined = false): ProposalResult {
  return { kind: 'executed', result: Buffer.alloc(0), receipt: undefined, isDeclined };
}

/** Plays the server, the router and the leader of one client queue. */
class Client {
  readonly queue = new ClientQueue('connection');
  readonly executed: number[] = [];
  /** Steps that may happen in any order. */
  readonly steps: (() => void)[] = [];
  readonly #behaviours = new Map<Proposal, Behaviour>();
  readonly #atLeader: Proposal[] = [];

  constructor() {
    this.queue.router = {
      schedule: () => void this.steps.push(() => this.take()),
      watch: () => undefined,
      unwatch: () => undefined,
    };
  }

  arrive(behaviour: Behaviour = 'plain'): Proposal {
    const proposal = new Proposal();
    this.queue.reserve(proposal);
    this.#behaviours.set(proposal, behaviour);
    if (behaviour === 'silent') this.steps.push(() => this.queue.release(proposal));
    else if (behaviour === 'slow') this.steps.push(() => this.submit(proposal));
    else this.submit(proposal);
    return proposal;
  }

  submit(proposal: Proposal): void {
    const proceed = () =>
      proposal.isDeclined ? this.submit(proposal) : this.queue.release(proposal);
    const submitter = { onResult: () => void this.steps.push(proceed) };
    proposal.budgetMs = BUDGET_MS;
    proposal.deadlineMs = BUDGET_MS;
    proposal.submit(
      { kind: 'barrier', epoch: 0, above: 0 },
      { keyspace: 0 as KeyspaceNumber },
      submitter,
    );
  }

  /** Returns the numbers of the proposals that leave. */
  take(nowMs = 0): number[] {
    const numbers: number[] = [];
    for (let each = this.queue.peek(nowMs); each !== undefined; each = this.queue.peek(nowMs)) {
      each.markQueued();
      numbers.push(each.number);
      this.#atLeader.push(each);
      this.steps.push(() => this.#execute(this.#atLeader.shift() as Proposal));
    }
    return numbers;
  }

  #execute(proposal: Proposal): void {
    const isBehind = this.queue.isBehindRefusal(proposal);
    const behaviour = isBehind ? 'refused' : this.#behaviours.get(proposal);
    if (!isBehind) this.#behaviours.delete(proposal);
    if (behaviour === 'refused') proposal.refuse();
    else if (behaviour === 'large') proposal.refuseAsLarge();
    else {
      if (behaviour === 'declined') this.queue.refuseAfter(proposal);
      else this.executed.push(proposal.number);
      this.steps.push(() => proposal.finish(executed(behaviour === 'declined')));
    }
  }
}

test('commands are executed once and in order, whatever is delayed or declined', async () => {
  const schedule = fc.array(fc.oneof(fc.constantFrom(...BEHAVIOURS), fc.nat(), fc.nat()), {
    size: 'medium',
  });
  const property = fc.property(schedule, (events) => {
    const client = new Client();
    const expected: number[] = [];
    for (const event of events) {
      if (typeof event === 'number') client.steps.splice(event % client.steps.length, 1)[0]?.();
      else {
        const { number } = client.arrive(event);
        if (event !== 'silent') expected.push(number);
      }
    }
    while (client.steps.length > 0) client.steps.pop()?.();
    deepEqual(client.executed, expected);
  });
  await fc.assert(property, { numRuns: 1_000 });
});

test('consecutive commands leave without waiting for a result', () => {
  const client = new Client();
  for (let count = 0; count < 3; count++) client.arrive();
  deepEqual(client.take(), [1, 2, 3]);
});

test('a suspended command does not leave after its connection has closed', () => {
  const client = new Client();
  client.arrive();
  const unstarted = client.arrive('silent');
  const behind = client.arrive();
  client.queue.close();
  client.queue.release(unstarted);
  deepEqual(client.take(), [1]);
  equal(behind.finalResult?.kind, 'late');
});

test('a command is suspended, and keeps its time, while an earlier command prepares', () => {
  const client = new Client();
  const slow = client.arrive('slow');
  const behind = client.arrive();
  deepEqual(client.take(), []);
  equal(behind.isSuspended, true);
  client.submit(slow);
  slow.deadlineMs = 11 * BUDGET_MS;
  deepEqual(client.take(10 * BUDGET_MS), [1, 2]);
  equal(behind.isSuspended, false);
});

test('behind a decline, all waiting commands are suspended, each with few visits', (t) => {
  const client = new Client();
  const proposals = Array.from({ length: 100 }, () => client.arrive('declined'));
  const setSuspended = t.mock.method(Proposal.prototype, 'setSuspended');
  let suspendedCount = 0;
  while (client.steps.length > 0) {
    client.steps.shift()?.();
    if (client.executed.length === 50 && proposals.length === 100) {
      client.take();
      const waiting = proposals.slice(52);
      suspendedCount = waiting.filter(({ isSuspended }) => isSuspended).length;
      proposals.push(client.arrive());
    }
  }
  deepEqual([client.executed.length, suspendedCount], [101, 48]);
  ok(setSuspended.mock.callCount() < 1_000, `${setSuspended.mock.callCount()} visits`);
});

test('a command that arrives or is submitted behind suspended commands is suspended too', () => {
  const client = new Client();
  client.arrive('slow');
  const middle = client.arrive('slow');
  client.arrive();
  client.take();
  client.submit(middle);
  const last = client.arrive();
  client.take();
  deepEqual([middle.isSuspended, last.isSuspended], [true, true]);
});

test('the wait for an earlier command counts against a deadline only after a timeout', () => {
  for (const hasTimedOut of [false, true]) {
    const client = new Client();
    const first = client.arrive();
    client.take();
    client.arrive();
    if (hasTimedOut) client.queue.expire(BUDGET_MS);
    else first.finish(executed());
    deepEqual(client.take(BUDGET_MS), hasTimedOut ? [] : [2]);
  }
});

test('a proposal that has been executed cannot be submitted again', () => {
  const client = new Client();
  const proposal = client.arrive();
  client.take();
  proposal.finish(executed());
  throws(() => client.submit(proposal), /only a declined proposal/);
});
