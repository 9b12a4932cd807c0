// Publishes keyspace notifications for the changes that commands make, as Redis does:
//
//   __keyspace@0__:mykey   set            __keyevent@0__:set   mykey
//
// The node that received the command publishes the event once the write is acknowledged, to
// subscribers on all nodes. The events of one event-loop tick go in one message to each other node
// that may have a subscriber for them.

import type { KeyspaceNumber } from '../../base/ids.ts';
import { TickEndQueue } from '../../base/tick-end-queue.ts';
import {
  type EventName,
  type EventSink,
  isEventEnabled,
  publishFieldExpiry,
} from '../../commands/keyspace-events.ts';
import type { Clock } from '../../host/host.ts';
import { databaseAt, type Store } from '../../node/store.ts';
import type { Channels } from './channels.ts';
import type { RemoteSubscribers } from './remote-subscribers.ts';
import { type ChannelMessage, PUBLISH_EVENTS } from './server-requests.ts';
import { type Destination, toDestination } from './subscription-summary.ts';

/**
 * Pending events are sent to other nodes early, before the tick ends, when they reach this size.
 */
const MESSAGE_BYTES = 64 * 1024;

interface Subscribers {
  readonly channels: Channels;
  readonly remoteSubscribers: RemoteSubscribers;
}

export class KeyspaceEvents implements EventSink {
  readonly #channels: Channels;
  readonly #remoteSubscribers: RemoteSubscribers;
  readonly #store: Pick<Store, 'keyspaces' | 'servers'>;
  readonly #tickEnd: TickEndQueue<void>;
  #classes = '';
  #isOn = false;
  #pending: (ChannelMessage & Destination)[] = [];
  #bytes = 0;

  constructor(
    { channels, remoteSubscribers }: Subscribers,
    store: Pick<Store, 'keyspaces' | 'servers'>,
    clock: Pick<Clock, 'atTickEnd'>,
  ) {
    this.#channels = channels;
    this.#remoteSubscribers = remoteSubscribers;
    this.#store = store;
    this.#tickEnd = new TickEndQueue(clock, () => this.flush());
    store.servers.onFieldExpiry = (at, expiry) => publishFieldExpiry(this, at, expiry);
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
    const publishExpired = (keyspace: KeyspaceNumber, key: Buffer) => {
      this.publish('expired', keyspace, key);
    };
    this.#store.servers.setExpiryListener(this.wants('expired') ? publishExpired : undefined);
  }

  wants(event: EventName): boolean {
    return this.#isOn && isEventEnabled(this.#classes, event);
  }

  publish(event: EventName, keyspace: KeyspaceNumber, key: Buffer): void {
    if (!this.wants(event)) return;
    // Copy the key, because it is a view of a receive buffer that is reused.
    const keyCopy = Buffer.from(key);
    const name = Buffer.from(event);
    const database = databaseAt(this.#store.keyspaces, keyspace);
    if (this.#classes.includes('K')) {
      this.#enqueue(Buffer.concat([Buffer.from(`__keyspace@${database}__:`), keyCopy]), name);
    }
    if (this.#classes.includes('E')) {
      this.#enqueue(Buffer.from(`__keyevent@${database}__:${event}`), keyCopy);
    }
  }

  #enqueue(channel: Buffer, message: Buffer): void {
    if (this.#pending.length === 0) this.#tickEnd.add();
    this.#channels.publish('channels', channel, message);
    this.#pending.push({ ...toDestination('channels', channel), message });
    this.#bytes += channel.length + message.length;
    if (this.#bytes >= MESSAGE_BYTES) this.flush();
  }

  /** Sends the pending events to the other nodes, so that no later message overtakes them. */
  flush(): void {
    if (this.#pending.length === 0) return;
    for (const [node, messages] of this.#remoteSubscribers.route(this.#pending)) {
      this.#store.servers.requestFromNode(node, PUBLISH_EVENTS.encode(messages));
    }
    this.#pending = [];
    this.#bytes = 0;
  }
}
