// Publishes keyspace notifications for the changes that commands make, as Redis does:
//
//   __keyspace@0__:mykey   set            __keyevent@0__:set   mykey
//
// The node that received the command publishes the event once the write is acknowledged, to
// subscribers on all nodes.

import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { Store } from '../../../cluster/node/store.ts';
import type { Rank } from '../../../dynamo/causality/rank.ts';
import type { Expiry } from '../../../dynamo/protocol/expiry.ts';
import { databaseAt } from '../../../dynamo/protocol/keyspace.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { toKeyId, toSlotId } from '../../commands/key-rank.ts';
import {
  type EventName,
  type EventSink,
  isEventEnabled,
  publishFieldExpiry,
} from '../../commands/keyspace-events.ts';
import { type ExpiryReport, NO_CONNECTION, NO_RANKS } from './publication.ts';
import type { Publisher } from './publisher.ts';
import {
  addTopic,
  EXPIRY_TOPICS,
  NO_TOPICS,
  type Topics,
  topicOfChannel,
  topicOfPrefix,
} from './topics.ts';

interface KeyEvent {
  readonly event: EventName;
  readonly keyspace: KeyspaceNumber;
  readonly key: Buffer;
  readonly rank: Rank | undefined;
  readonly expiry?: ExpiryReport | undefined;
}

/** The parts of an event's two messages that do not depend on its key. */
interface EventTexts {
  readonly database: number;
  readonly name: Buffer;
  readonly keyChannelPrefix: Buffer;
  readonly eventChannel: Buffer;
}

export class KeyspaceEvents implements EventSink {
  readonly #publisher: Publisher;
  readonly #store: Pick<Store, 'keyspaces' | 'servers'>;
  /** For each event, its texts in the database in which it last occurred. */
  readonly #texts = new Map<EventName, EventTexts>();
  #classes = '';
  #isOn = false;

  constructor(publisher: Publisher, store: Pick<Store, 'keyspaces' | 'servers'>) {
    this.#publisher = publisher;
    this.#store = store;
    store.servers.onFieldExpiry = (at, expiry, rank) => publishFieldExpiry(this, at, expiry, rank);
  }

  get isOn(): boolean {
    return this.#isOn;
  }

  /** The enabled event classes, as normalized by parseEventClasses(). */
  get classes(): string {
    return this.#classes;
  }

  set classes(classes: string) {
    this.#classes = classes;
    this.#isOn = /[KE]/.test(classes) && /[^KE]/.test(classes);
    this.#store.servers.hasKeyspaceEvents = this.#isOn;
    const report = (expiry: Expiry) => this.#reportExpiry(expiry);
    this.#store.servers.setExpiryListener(this.wants('expired') ? report : undefined);
    this.#publisher.openCommands.expiryTopics = EXPIRY_TOPICS.filter(({ family }) => {
      return this.wants('expired') && classes.includes(family === 'keys' ? 'K' : 'E');
    });
  }

  wants(event: EventName): boolean {
    return this.#isOn && isEventEnabled(this.#classes, event);
  }

  /** Returns the topics of the events that a write may cause. It may use any key without `keys`. */
  findTopics(keyspace: KeyspaceNumber, keys: Iterable<Buffer> | undefined): Topics {
    // Commands cause the events of all classes except expiries and evictions.
    if (!this.#isOn || !/[^KExe]/.test(this.#classes)) return NO_TOPICS;
    const database = databaseAt(this.#store.keyspaces, keyspace);
    let topics = NO_TOPICS;
    if (this.#classes.includes('E'))
      topics = [topicOfPrefix('channels', `__keyevent@${database}__:`)];
    if (!this.#classes.includes('K')) return topics;
    const prefix = `__keyspace@${database}__:`;
    if (keys === undefined) return [...topics, topicOfPrefix('channels', prefix)];
    for (const key of keys) {
      topics = addTopic(topics, topicOfChannel('channels', prefix + key.toString('latin1')));
    }
    return topics;
  }

  /** Publishes an event that belongs to no connection. */
  publish(event: EventName, keyspace: KeyspaceNumber, key: Buffer, rank?: Rank): void {
    this.#send(NO_CONNECTION, { event, keyspace, key, rank });
  }

  /** Returns the sink for a connection, whose events and messages keep their order. */
  sinkOf(connection: number): EventSink {
    return {
      isOn: this.#isOn,
      wants: (event) => this.wants(event),
      publish: (event, keyspace, key, rank) =>
        this.#send(connection, { event, keyspace, key, rank }),
    };
  }

  #reportExpiry({ expiredAtMs, key, keyspace, rank }: Expiry): void {
    const expiry = { expiredAtMs, reporter: this.#store.servers.number };
    this.#send(NO_CONNECTION, { event: 'expired', keyspace, key, rank, expiry });
  }

  #send(connection: number, { event, expiry, key, keyspace, rank }: KeyEvent): void {
    if (!this.wants(event)) return;
    const texts = this.#encodeTexts(event, databaseAt(this.#store.keyspaces, keyspace));
    const ranks = rank
      ? [{ keyId: toKeyId(toSlotId(keyspace, slotOf(key)), key), rank }]
      : NO_RANKS;
    if (this.#classes.includes('K')) {
      const channel = Buffer.concat([texts.keyChannelPrefix, key]);
      this.#publisher.send(
        connection,
        { scope: 'channels', channel, text: texts.name },
        ranks,
        expiry,
      );
    }
    if (this.#classes.includes('E')) {
      const channel = texts.eventChannel;
      this.#publisher.send(connection, { scope: 'channels', channel, text: key }, ranks, expiry);
    }
  }

  #encodeTexts(event: EventName, database: number): EventTexts {
    const known = this.#texts.get(event);
    if (known?.database === database) return known;
    const texts = {
      database,
      name: Buffer.from(event),
      keyChannelPrefix: Buffer.from(`__keyspace@${database}__:`),
      eventChannel: Buffer.from(`__keyevent@${database}__:${event}`),
    };
    this.#texts.set(event, texts);
    return texts;
  }
}
