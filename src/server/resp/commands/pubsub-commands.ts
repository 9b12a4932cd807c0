// SUBSCRIBE, PUBLISH and related commands. A message reaches the subscribers on all nodes
// (services/pubsub/publisher.ts).
//
// Messages are not stored. As with Redis, a subscriber that is briefly disconnected misses them.

import { KvorumError } from '../../../base/errors.ts';
import { type Glob, parseClientGlob } from '../../../base/glob.ts';
import { TimeSlices } from '../../../base/host/time-slices.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { PeerRequest } from '../../../dynamo/protocol/calls/peer-call.ts';
import { SeenKeys } from '../../../redis/commands/access/many-keys.ts';
import { CONTAINER, NO_KEYS } from '../../../redis/commands/command.ts';
import { MANY_ARGUMENTS_MAX } from '../../../redis/commands/command-size.ts';
import { allKeys, oneKey } from '../../../redis/commands/key-specs.ts';
import { wrongSubcommandReply } from '../../../redis/commands/replies/error-replies.ts';
import { type Reply, streamedArray } from '../../../redis/commands/replies/reply.ts';
import { KEYLESS, STANDALONE } from '../../../redis/commands/trait-families.ts';
import type { RowTraits } from '../../../redis/commands/traits.ts';
import {
  type ClientCall,
  type ServerRow,
  serverCommands,
} from '../../../redis/server-state/client-call.ts';
import { findChannels } from '../../../redis/server-state/server-state.ts';
import {
  checkChannelName,
  DEFAULT_SUBSCRIPTION_LIMITS,
} from '../../../redis/services/pubsub/channels.ts';
import {
  allNames,
  COUNT_SUBSCRIBERS,
  LIST_SUBSCRIPTIONS,
  sumOf,
} from '../../../redis/services/pubsub/server-requests.ts';
import { type ChannelScope, countOf, type Scope } from '../../../redis/sessions/listener.ts';

const MESSAGE: RowTraits = {
  ...KEYLESS,
  order: 'message',
  inTransaction: 'message',
  inScript: 'allowed',
  carriesData: true,
  pausesAsWrite: true,
};
/** It runs alone, because messages must not overtake the reply that confirms the subscription. */
const SUBSCRIPTION: RowTraits = {
  ...STANDALONE,
  // After a reconnect, client libraries renew all their subscriptions in one command.
  argumentsMax: MANY_ARGUMENTS_MAX,
  carriesData: true,
  needsConnection: true,
  isForSubscribers: true,
};

const LISTENING_FLAGS = 'pubsub noscript loading stale';
/** A busy node can stall for seconds without being down, and its subscribers still count. */
const AWAITING_SLOW_NODES = { budgetMs: 5_000 };
/** Number of names per part of a long reply. */
const PIECE_NAMES = 10_000;
const PER_NAME = 'O(N) for N names';

interface SubscriptionKind {
  readonly name: string;
  readonly scope: Scope;
  readonly since: string;
  readonly what: string;
  readonly syntax: string;
}

const SUBSCRIPTION_KINDS: readonly SubscriptionKind[] = [
  { name: '', scope: 'channels', since: '2.0.0', what: 'channels', syntax: 'channel' },
  { name: 'p', scope: 'patterns', since: '2.0.0', what: 'patterns', syntax: 'pattern' },
  {
    name: 's',
    scope: 'shardChannels',
    since: '7.0.0',
    what: 'sharded channels',
    syntax: 'channel',
  },
];

export const PUBSUB_COMMANDS = serverCommands('pubsub', [
  ...SUBSCRIPTION_KINDS.flatMap(subscriptionRows),
  {
    name: 'publish',
    arity: 3,
    flags: 'pubsub loading stale fast',
    keys: NO_KEYS,
    traits: { ...MESSAGE, publishesTo: 'channels' },
    syntax: 'channel message',
    summary: 'Sends a message to all subscribers of a channel, on every node.',
    since: '2.0.0',
    complexity: 'O(N) for N subscribers and patterns',
    run: (call) => publish(call, 'channels'),
  },
  {
    name: 'spublish',
    arity: 3,
    flags: 'pubsub loading stale fast',
    keys: oneKey('not_key'),
    traits: { ...MESSAGE, publishesTo: 'shardChannels' },
    syntax: 'shardchannel message',
    summary: 'Sends a message to all subscribers of a sharded channel.',
    since: '7.0.0',
    complexity: 'O(N) for N subscribers',
    run: (call) => publish(call, 'shardChannels'),
  },
  {
    ...CONTAINER,
    name: 'pubsub',
    summary: 'Inspects channels and subscriptions.',
    since: '2.8.0',
    subcommands: [
      namesRow('channels', 'channels', '2.8.0'),
      countsRow('numsub', 'channels', '2.8.0'),
      {
        name: 'numpat',
        arity: 2,
        flags: 'pubsub loading stale',
        keys: NO_KEYS,
        traits: KEYLESS,
        summary: 'Counts the patterns that have a subscriber.',
        since: '2.8.0',
        run: async (call) => (await namesOf(call, 'patterns')).length,
      },
      namesRow('shardchannels', 'shardChannels', '7.0.0'),
      countsRow('shardnumsub', 'shardChannels', '7.0.0'),
    ],
  },
]);

/** Returns the subscribe and unsubscribe commands for one kind of subscription. */
function subscriptionRows({ name, scope, since, what, syntax }: SubscriptionKind): ServerRow[] {
  const keys = scope === 'shardChannels' ? allKeys('not_key') : NO_KEYS;
  const isOnSentinelPort = scope !== 'shardChannels';
  const common = { flags: LISTENING_FLAGS, keys, since };
  const subscribeName = `${name}subscribe`;
  const unsubscribeName = `${name}unsubscribe`;
  return [
    {
      ...common,
      name: subscribeName,
      arity: -2,
      traits: { ...SUBSCRIPTION, isOnSentinelPort, subscribesTo: scope },
      complexity: PER_NAME,
      syntax: `${syntax} [${syntax} ...]`,
      summary: `Subscribes to ${what}.`,
      run: (call) => afterDelivery(call, () => subscribe(call, scope, subscribeName)),
    },
    {
      ...common,
      name: unsubscribeName,
      arity: -1,
      traits: { ...SUBSCRIPTION, isOnSentinelPort },
      complexity: PER_NAME,
      syntax: `[${syntax} [${syntax} ...]]`,
      summary: `Unsubscribes from the given ${what}, or from all of them.`,
      run: (call) => afterDelivery(call, () => unsubscribe(call, scope, unsubscribeName)),
    },
  ];
}

function subscribe(call: ClientCall, scope: Scope, name: string): MaybePromise<Reply> {
  const { args, session, server } = call;
  const names = args.slice(1);
  const counts = findChannels(server, session).joinAll(session, scope, names);
  const messages = names.map((topic, at) => [name, topic, counts[at] as number]);
  return confirm(call, messages);
}

function unsubscribe(call: ClientCall, scope: Scope, name: string): MaybePromise<Reply> {
  const { args, session, server } = call;
  const named =
    args.length > 1
      ? args.slice(1)
      : Array.from(session.listening?.[scope] ?? [], (key) => Buffer.from(key, 'latin1'));
  const messages = named.map((topic): readonly Reply[] => {
    findChannels(server, session).leave(session, scope, topic);
    return [name, topic, countOf(session, scope)];
  });
  if (messages.length === 0) messages.push([name, null, countOf(session, scope)]);
  return confirm(call, messages);
}

/** Confirms a change of subscriptions when the publishers on all nodes take it into account. */
function confirm(
  { server, session }: ClientCall,
  messages: readonly (readonly Reply[])[],
): Reply | Promise<Reply> {
  const reply: Reply = { kind: 'pushes', messages };
  if (session.role === 'sentinel') return reply;
  return server.subscriptionLeases.whenAnnounced()?.then(() => reply) ?? reply;
}

/** Changes subscriptions only after the messages that arrived earlier have been delivered. */
function afterDelivery(call: ClientCall, change: () => MaybePromise<Reply>): MaybePromise<Reply> {
  const { server, session } = call;
  const { inbox } = server.publisher;
  if (session.role === 'sentinel' || inbox.isEmpty) return change();
  session.awaitsInbox = true;
  return new Promise<void>((resolve) => inbox.afterDelivery(resolve)).then(() => {
    session.awaitsInbox = false;
    return session.isClosed ? null : change();
  });
}

function publish({ args, server, session }: ClientCall, scope: ChannelScope): MaybePromise<Reply> {
  const [, channel, text] = args as readonly [Buffer, Buffer, Buffer];
  checkChannelName(channel);
  return server.publisher.sendAndCount(session.id, { scope, channel, text });
}

function namesRow(name: string, scope: Scope, since: string): ServerRow {
  return {
    name,
    arity: -2,
    flags: 'pubsub loading stale',
    keys: NO_KEYS,
    traits: KEYLESS,
    syntax: '[pattern]',
    summary: 'Lists the channels that have a subscriber.',
    since,
    complexity: 'O(N) for N names',
    async run(call) {
      const [, , pattern, more] = call.args;
      if (more !== undefined) return wrongSubcommandReply(call.args);
      const names = await namesOf(call, scope, pattern && parseClientGlob(pattern));
      const slices = new TimeSlices(call.server.clock);
      let from = 0;
      return streamedArray(names.length, async () => {
        await slices.next();
        from += PIECE_NAMES;
        return from - PIECE_NAMES < names.length
          ? names.slice(from - PIECE_NAMES, from)
          : undefined;
      });
    },
  };
}

function countsRow(name: string, scope: Scope, since: string): ServerRow {
  return {
    name,
    arity: -2,
    flags: 'pubsub loading stale',
    keys: NO_KEYS,
    traits: { ...KEYLESS, argumentsMax: MANY_ARGUMENTS_MAX, carriesData: true },
    syntax: '[channel [channel ...]]',
    summary: 'Counts the subscribers of each channel.',
    since,
    complexity: PER_NAME,
    async run(call) {
      const names = call.args.slice(2);
      if (names.length === 0) return [];
      checkNamesFitFrame(names);
      const local = names.map((each) => call.server.channels.count(scope, each));
      const request = COUNT_SUBSCRIBERS.encode({ scope, names });
      const sums = sumOf(local, await queryOtherNodes(call, request));
      return names.flatMap((each, index): Reply[] => [each, sums[index] ?? 0]);
    },
  };
}

/** Throws if the names are too large for the single frame in which they are sent to each node. */
function checkNamesFitFrame(names: readonly Buffer[]): void {
  const bytes = names.reduce((sum, { length }) => sum + length, 0);
  const bytesMax = DEFAULT_SUBSCRIPTION_LIMITS.connection.bytes;
  if (bytes <= bytesMax) return;
  const message = `the channel names have ${bytes} bytes; the maximum is ${bytesMax}`;
  throw new KvorumError('VALUE_TOO_LARGE', message, 'Query fewer channels at a time.');
}

/** Returns the distinct names that have a subscriber on any node and match `glob`, if given. */
async function namesOf(call: ClientCall, scope: Scope, glob?: Glob): Promise<Buffer[]> {
  const responses = await queryOtherNodes(call, LIST_SUBSCRIPTIONS.encode(scope));
  const seen = responses.length > 0 ? new SeenKeys() : undefined;
  const names = allNames(call.server.channels.names(scope), responses);
  return new TimeSlices(call.server.clock).filter(names, (name) => {
    return (glob?.matches(name) ?? true) && (seen?.add(name) ?? true);
  });
}

/**
 * Sends a request to all other nodes. With `redirect = "moved"` each node reports only for itself,
 * as in SCAN, because cluster clients query every node and add up the results.
 */
async function queryOtherNodes<Response>(
  { store, server }: ClientCall,
  request: PeerRequest<Response>,
): Promise<readonly Response[]> {
  if (server.redirect === 'moved') return [];
  return (await store.servers.broadcast(request, AWAITING_SLOW_NODES)) ?? [];
}
