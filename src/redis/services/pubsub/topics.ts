// A node that may have lost messages seldom knows their channels. It only knows whether they are
// keyspace events or the messages of clients, and the subscribers of the other topic are spared.

import { keyspaceOfEventChannel } from '../../commands/keyspace-events.ts';
import type { Listener } from '../../sessions/listener.ts';

/** The topics are the bits of a set. */
export const TOPIC = { events: 1, messages: 2 } as const;
export const ALL_TOPICS = TOPIC.events | TOPIC.messages;

const EVENT_PREFIX = '__key';
/** Client tracking sends its invalidations itself, and notices its own losses. */
const INVALIDATION_CHANNEL = '__redis__:invalidate';

export function findTopicsOf({ listening }: Listener): number {
  if (listening === undefined) return 0;
  let topics = listening.shardChannels.size > 0 ? TOPIC.messages : 0;
  for (const channel of listening.channels) {
    if (channel !== INVALIDATION_CHANNEL) topics |= topicOfChannel(channel);
  }
  for (const pattern of listening.patterns) topics |= topicsOfPattern(pattern);
  return topics;
}

function topicOfChannel(channel: string): number {
  return keyspaceOfEventChannel(channel) === undefined ? TOPIC.messages : TOPIC.events;
}

function topicsOfPattern(pattern: string): number {
  if (pattern.startsWith(EVENT_PREFIX)) return TOPIC.events;
  const [literal = ''] = pattern.split(/[*?[\\]/, 1);
  return EVENT_PREFIX.startsWith(literal) ? ALL_TOPICS : TOPIC.messages;
}
