import { deepEqual, equal } from 'node:assert/strict';
import { it } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { callLink } from '../../../../test/support/server/test-peer-call.ts';
import type { Clock } from '../../../base/host/host.ts';
import { nodeRandom } from '../../../base/host/node-random.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { ServerLink } from '../../../cluster/node/server-link.ts';
import type { PeerRequest } from '../../../dynamo/protocol/calls/peer-call.ts';
import type { CopyChange } from '../../../dynamo/replication/replica/copy-observers.ts';
import { WriteNotifier } from './write-notifier.ts';

type ResponseCallback = (response: unknown) => void;

/** A set of nodes with a lossy network and a clock that the test advances. */
class Net {
  nowMs = 0;
  readonly nodes: TestNode[] = [];
  readonly sent: Buffer[] = [];
  isLosing = (_from: number, _to: number) => false;
  #timers: { readonly atMs: number; readonly run: () => void }[] = [];

  readonly clock = {
    monotonicMs: () => this.nowMs,
    atTickEnd: (run: () => void) => queueMicrotask(run),
    after: (ms: number, run: () => void) => {
      const timer = { atMs: this.nowMs + ms, run };
      this.#timers.push(timer);
      return { cancel: () => void (this.#timers = this.#timers.filter((each) => each !== timer)) };
    },
  } as unknown as Clock;

  add(): TestNode {
    const node = new TestNode(this, this.nodes.length + 1);
    this.nodes.push(node);
    return node;
  }

  async pass(ms: number): Promise<void> {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs; this.nowMs += 100) {
      for (const timer of this.#timers.filter(({ atMs }) => atMs <= this.nowMs)) {
        this.#timers = this.#timers.filter((each) => each !== timer);
        timer.run();
      }
      await new Promise((resolve) => setImmediate(resolve));
    }
  }
}

class TestNode {
  readonly received: string[] = [];
  readonly receiver = new ServerLink();
  readonly news: WriteNotifier;
  onChange: ((change: CopyChange | undefined) => void) | undefined;

  constructor(net: Net, number: number) {
    const link = {
      number,
      handle: this.receiver.handle.bind(this.receiver),
      get others() {
        return net.nodes.map((_, index) => index + 1).filter((each) => each !== number);
      },
      watchChanges: (onChange: TestNode['onChange']) => {
        this.onChange = onChange;
      },
      findAbsence: () => undefined,
      setCopyExpiryListener: () => undefined,
      requestFromNode: (
        to: number,
        request: PeerRequest<unknown>,
        onResponse: ResponseCallback = () => undefined,
      ) => {
        net.sent.push(request.bytes);
        if (net.isLosing(number, to)) queueMicrotask(() => onResponse(undefined));
        else onResponse(callLink((net.nodes[to - 1] as TestNode).receiver, request));
      },
    } as unknown as ServerLink;
    this.news = new WriteNotifier(
      link,
      { clock: net.clock, random: nodeRandom() },
      {
        changed: ({ key }) => this.received.push(String(key)),
        missed: () => this.received.push('missed'),
      },
    );
  }

  write(key: string): void {
    const keyspace = 0 as KeyspaceNumber;
    this.onChange?.({ keyspace, key: Buffer.from(key), actor: 7, counter: 1 });
  }
}

it('a watcher receives all writes, and other nodes receive none', async () => {
  const net = new Net();
  const [a, b, c] = [net.add(), net.add(), net.add()];
  equal(b.onChange, undefined);
  await a.news.start();
  for (const [index, node] of [a, b, c].entries()) node.write(`k${index}`);
  await net.pass(3_000);
  deepEqual(a.received, ['k0', 'k1', 'k2']);
  a.news.stop();
  await net.pass(6_000);
  b.write('later');
  await net.pass(100);
  deepEqual([a.received.length, b.received, b.onChange], [3, [], undefined]);
});

it('a lost message invalidates everything within a second', async () => {
  const net = new Net();
  const [a, b] = [net.add(), net.add()];
  await a.news.start();
  net.isLosing = () => true;
  b.write('lost');
  await net.pass(0);
  await new Promise((resolve) => setImmediate(resolve));
  net.isLosing = () => false;
  deepEqual(a.received, []);
  await net.pass(1_000);
  deepEqual(a.received, ['missed']);
  b.write('heard');
  await net.pass(1_000);
  deepEqual(a.received, ['missed', 'heard']);
});

it('while a node is unreachable, everything is invalidated periodically', async () => {
  const net = new Net();
  const [a, b] = [net.add(), net.add()];
  await a.news.start();
  net.isLosing = (from, to) => from + to === 3;
  await net.pass(1_000);
  deepEqual(a.received, ['missed']);
  await net.pass(30_000);
  deepEqual(a.received, Array(4).fill('missed'));
  b.write('lost');
  await net.pass(100);
  net.isLosing = () => false;
  await net.pass(1_000);
  equal(a.received.length, 5);
  b.write('heard');
  await net.pass(30_000);
  deepEqual(a.received.slice(5), ['heard']);
});

it('a node that returns without a missed change invalidates nothing further', async () => {
  const net = new Net();
  const a = net.add();
  net.add();
  await a.news.start();
  net.isLosing = () => true;
  await net.pass(2_000);
  net.isLosing = () => false;
  await net.pass(2_000);
  deepEqual(a.received, ['missed']);
});

it('a malformed message is rejected', async () => {
  const net = new Net();
  const [a, b] = [net.add(), net.add()];
  await a.news.start();
  b.write('key');
  await net.pass(100);
  const property = fc.property(mutants(net.sent), (request) => {
    if (request[0] !== 5 && request[0] !== 6) return;
    readOrExpectedError(() => a.receiver.respond(request), ['BAD_BYTES']);
  });
  await fc.assert(property, casesOf(1_000));
});
