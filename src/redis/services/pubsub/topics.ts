// Describes the channels on which messages may have been lost, so that the subscribers of all other
// channels stay connected. A _topic_ is the name of a channel, or a prefix of names.
//
// A list of topics has a bounded size, because similar topics are replaced by their common prefix.
// So it may cover too many channels, but never too few. A prefix covers only the channels of its
// _family_, so that many keys, for example, never widen to the channels of clients.

import { type Glob, literalPrefix } from '../../../base/glob.ts';
import { keyspaceOfEventChannel } from '../../commands/keyspace-events.ts';
import type { ChannelScope } from '../../sessions/listener.ts';
import type { Message } from './publication.ts';

/**
 * `keys` are the channels `__keyspace@…`. The channels `__keyevent@…` are `expiries` if they report
 * expired keys, and otherwise `events`. The index of a family is its number between nodes.
 */
export const FAMILIES = ['channels', 'shardChannels', 'keys', 'events', 'expiries'] as const;
export type Family = (typeof FAMILIES)[number];

export interface Topic {
  readonly family: Family;
  /** The bytes of the name or the prefix, as a latin1 string. */
  readonly text: string;
  readonly isPrefix: boolean;
}

export type Topics = readonly Topic[];

/** Each batch of messages lists the active topics, so their number and length are limited. */
export const FAMILY_TOPICS_MAX = 32;
/** The number of pairs that are merged when a family has too many topics. */
const MERGES_MAX = 8;
const TEXT_LENGTH_MAX = 200;
const EVENT_PREFIX = '__key';
const KEY_PREFIX = '__keyspace@';
const EXPIRY_SUFFIX = '__:expired';
/** The channels of expired keys, for every possible database number. */
const EXPIRY_CHANNELS = Array.from({ length: 256 }, (_, database) => {
  return Buffer.from(`__keyevent@${database}${EXPIRY_SUFFIX}`);
});
/** Client tracking sends its invalidations itself, and notices its own losses. */
const INVALIDATION_CHANNEL = '__redis__:invalidate';

export const CHANNEL_SCOPES: readonly ChannelScope[] = ['channels', 'shardChannels'];

export const NO_TOPICS: Topics = [];
export const MESSAGE_TOPICS: Topics = [
  { family: 'channels', text: '', isPrefix: true },
  { family: 'shardChannels', text: '', isPrefix: true },
];
export const EXPIRY_TOPICS: Topics = [
  { family: 'keys', text: KEY_PREFIX, isPrefix: true },
  { family: 'expiries', text: '__keyevent@', isPrefix: true },
];
export const EVENT_TOPICS: Topics = [
  ...EXPIRY_TOPICS,
  { family: 'events', text: '__keyevent@', isPrefix: true },
];
export const ALL_TOPICS: Topics = [...MESSAGE_TOPICS, ...EVENT_TOPICS];

export function topicOfChannel(scope: ChannelScope, name: string): Topic {
  const family = familyOf(scope, name);
  const isPrefix = name.length > TEXT_LENGTH_MAX;
  return { family, text: isPrefix ? name.slice(0, TEXT_LENGTH_MAX) : name, isPrefix };
}

export function topicOfPrefix(scope: ChannelScope, prefix: string): Topic {
  return { ...topicOfChannel(scope, prefix), isPrefix: true };
}

/** Returns the topics of all channels with a prefix, which may be in several families. */
export function topicsOfPrefix(scope: ChannelScope, prefix: string): Topics {
  const topic = topicOfPrefix(scope, prefix);
  const mayBeEvent = prefix.startsWith(EVENT_PREFIX) || EVENT_PREFIX.startsWith(prefix);
  return scope === 'channels' && mayBeEvent ? [topic, ...EVENT_TOPICS] : [topic];
}

export function topicOfMessage({ channel, scope }: Message): Topic {
  return topicOfChannel(scope, channel.toString('latin1'));
}

export function scopeOf({ family }: Topic): ChannelScope {
  return family === 'shardChannels' ? family : 'channels';
}

/** Returns topics that also cover `added`. The result is `topics` itself if they already do. */
export function addTopic(topics: Topics, added: Topic): Topics {
  const all = insert(topics, added);
  if (all === topics) return topics;
  const family = all.filter((each) => each.family === added.family);
  if (family.length <= FAMILY_TOPICS_MAX) return all;
  return [...all.filter((each) => each.family !== added.family), ...widen(family)];
}

export function addTopics(topics: Topics, added: Topics): Topics {
  return added.reduce(addTopic, topics);
}

/** Replaces each topic that covers the events of several databases by a topic for each. */
export function splitByDatabase(topics: Topics, databases: readonly number[]): Topics {
  return topics.flatMap((topic) => {
    if (!isEventFamily(topic.family) || findDatabase(topic) !== undefined) return topic;
    const start = topic.family === 'keys' ? KEY_PREFIX : '__keyevent@';
    const parts = databases.map((database) => ({ ...topic, text: `${start}${database}__:` }));
    return parts.filter((part) => covers(topic, part));
  });
}

/** Returns the database if the topic covers only the events of one. */
export function findDatabase({ family, text }: Topic): number | undefined {
  return isEventFamily(family) ? keyspaceOfEventChannel(text) : undefined;
}

function isEventFamily(family: Family): boolean {
  return family !== 'channels' && family !== 'shardChannels';
}

export function coversTopic(topics: Topics, topic: Topic): boolean {
  return topics.some((each) => covers(each, topic));
}

/** Whether a message on one of the topics may be for a subscriber of this channel. */
export function coversChannel(topics: Topics, scope: ChannelScope, name: string): boolean {
  if (name === INVALIDATION_CHANNEL) return false;
  return coversTopic(topics, { family: familyOf(scope, name), text: name, isPrefix: false });
}

/** Whether a pattern may match a channel of the topic. */
export function mayMatch({ name, glob }: { name: Buffer; glob: Glob }, topic: Topic): boolean {
  const { family, isPrefix, text } = topic;
  if (family === 'shardChannels') return false;
  if (!isPrefix) return glob.matches(Buffer.from(text, 'latin1'));
  const literal = literalPrefix(name).toString('latin1');
  if (literal.length === name.length) return coversChannel([topic], 'channels', literal);
  if (!literal.startsWith(text) && !text.startsWith(literal)) return false;
  if (family === 'channels') return !literal.startsWith(EVENT_PREFIX);
  if (family === 'expiries') return EXPIRY_CHANNELS.some((channel) => glob.matches(channel));
  return family === 'keys' || !name.toString('latin1').endsWith(EXPIRY_SUFFIX);
}

function familyOf(scope: ChannelScope, name: string): Family {
  if (scope === 'shardChannels' || keyspaceOfEventChannel(name) === undefined) return scope;
  if (name.startsWith(KEY_PREFIX)) return 'keys';
  return name.endsWith(EXPIRY_SUFFIX) ? 'expiries' : 'events';
}

/** Adds a topic without a limit. Returns `topics` itself if they already cover it. */
function insert(topics: Topics, added: Topic): Topics {
  if (coversTopic(topics, added)) return topics;
  return [...topics.filter((each) => !covers(added, each)), added];
}

function covers(wide: Topic, narrow: Topic): boolean {
  if (wide.family !== narrow.family) return false;
  if (wide.isPrefix) return narrow.text.startsWith(wide.text);
  return !narrow.isPrefix && narrow.text === wide.text;
}

/**
 * Reduces the topics of one family, by replacing the most similar neighbors with their common
 * prefix. It keeps only the first digit of a final number, so that it covers the next ids too.
 */
function widen(topics: Topics): Topics {
  const sorted = topics.toSorted((a, b) => (a.text < b.text ? -1 : 1));
  const pairs = sorted.slice(1).map((topic, at) => {
    return { topic, length: countCommon(sorted[at] as Topic, topic) };
  });
  const similar = pairs.filter(({ length }) => length > 0).sort((a, b) => b.length - a.length);
  let widened = topics;
  for (const { length, topic } of (similar.length > 0 ? similar : pairs).slice(0, MERGES_MAX)) {
    const text = topic.text.slice(0, length).replace(/(?<=\d)\d+$/, '');
    widened = insert(widened, { family: topic.family, text, isPrefix: true });
  }
  return widened;
}

/** Returns the length of the common prefix of two topics. */
function countCommon({ text }: Topic, other: Topic): number {
  let length = 0;
  while (length < text.length && text[length] === other.text[length]) length++;
  return length;
}
