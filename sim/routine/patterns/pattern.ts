// What a client pattern is, and what it works with.

import { isDeepStrictEqual } from 'node:util';
import type { Value } from '../../cluster/redis-client.ts';
import type { SimWorld } from '../../world/sim-host.ts';
import type { SimRandom } from '../../world/sim-random.ts';
import type { Clients } from '../clients.ts';
import type { Findings } from '../findings.ts';
import type { Lifetimes } from '../lifetimes.ts';
import type { Subscribers } from '../subscribers.ts';

/** One use of a pattern, such as the life of one session. Rounds overlap, and share no keys. */
export interface Round {
  /** A name for the round's keys and streams. */
  readonly id: string;
  readonly world: SimWorld;
  readonly random: SimRandom;
  readonly clients: Clients;
  readonly subscribers: Subscribers;
  readonly lifetimes: Lifetimes;
  readonly findings: Findings;
  /** Whether the cluster publishes the keyspace events of all writes, or only `expired`. */
  readonly hasWriteEvents: boolean;
}

export interface Pattern {
  /** The mean time between the beginnings of two rounds. */
  readonly everyMs: number;
  /** Plays one round, and checks its replies. It may reject with UnknownOutcome. */
  readonly play: (round: Round) => Promise<void>;
}

export function expectReply({ findings, id }: Round, actual: Value, expected: Value): void {
  if (isDeepStrictEqual(actual, expected)) return;
  findings.add('wrong data', `${id}: ${JSON.stringify(actual)}, not ${JSON.stringify(expected)}`);
}

/** Ends the stream of a key. `texts` has all its events, including those that are not enabled. */
export function expectEvents(
  { hasWriteEvents, subscribers }: Round,
  stream: { name: string; fromMs: number; texts: readonly string[]; unordered?: string },
): void {
  const texts = stream.texts.filter((text) => hasWriteEvents || text === 'expired');
  subscribers.expect({ ...stream, topic: 'events', texts });
}
