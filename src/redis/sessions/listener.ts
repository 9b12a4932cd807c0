// The subscriptions of one connection. channels.ts changes them, and delivers the messages.

import type { Rights } from '../../parts/access/rights.ts';
import type { Reply } from '../commands/replies/reply.ts';

/** The index of a scope is its number in messages between nodes. */
export const SCOPES = ['channels', 'patterns', 'shardChannels'] as const;
export type Scope = (typeof SCOPES)[number];
export type ChannelScope = Exclude<Scope, 'patterns'>;

/** The pub/sub view of a connection. */
export interface Listener {
  /** The connection's user, which receives the events only of the keyspaces that it may use. */
  readonly account?: { readonly rights: Rights };
  /** The connection's subscriptions; undefined until it subscribes for the first time. */
  listening: Listening | undefined;
  /** Sends a message between two replies. */
  push(message: readonly Reply[]): void;
}

export type Listening = Readonly<Record<Scope, Set<string>>>;

/**
 * Returns the subscription count that Redis reports in replies to SUBSCRIBE and related commands.
 */
export function countOf({ listening }: Listener, scope: Scope): number {
  if (listening === undefined) return 0;
  const { channels, patterns, shardChannels } = listening;
  return scope === 'shardChannels' ? shardChannels.size : channels.size + patterns.size;
}

export function isListening(listener: Listener): boolean {
  return countOf(listener, 'channels') + countOf(listener, 'shardChannels') > 0;
}
