// Tells on channels what commands have done to keys, as Redis does:
//
//   __keyspace@0__:mykey   set            __keyevent@0__:set   mykey
//
// The node that a client has asked tells it once the write is acknowledged, to all who listen on
// any node. What it has to say to the other nodes in one turn of the event loop is one message.

import type { KeyspaceNumber } from '../../../base/ids.ts';
import { TurnEnd } from '../../../base/turn-end.ts';
import type { Clock } from '../../../host/host.ts';
import type { Change, ServerLink, WriteOk } from '../../../node/store.ts';
import type { Channels } from './channels.ts';
import { type EventName, isEventIn } from './event-classes.ts';
import { encodeQuestion, type Said } from './server-questions.ts';

/** Where commands tell what they do. */
export interface EventSink {
  /** Nothing is told while this is false, so that writes need not look further. */
  readonly isOn: boolean;
  /** Whether this event is wanted. */
  wants(event: EventName): boolean;
  tell(event: EventName, keyspace: KeyspaceNumber, key: Buffer): void;
}

/** What is sent to other nodes before the turn ends, so that a message does not grow too large. */
const MESSAGE_BYTES = 64 * 1024;

export class KeyspaceEvents implements EventSink {
  readonly #channels: Channels;
  readonly #servers: ServerLink;
  readonly #turnEnd: TurnEnd<void>;
  #classes = '';
  #isOn = false;
  #said: Said[] = [];
  #bytes = 0;

  constructor(channels: Channels, servers: ServerLink, clock: Pick<Clock, 'atTurnEnd'>) {
    this.#channels = channels;
    this.#servers = servers;
    this.#turnEnd = new TurnEnd(clock, () => this.#send());
  }

  get isOn(): boolean {
    return this.#isOn;
  }

  /** As eventClassesIn() answers them. */
  get classes(): string {
    return this.#classes;
  }

  set classes(classes: string) {
    this.#classes = classes;
    this.#isOn = /[KE]/.test(classes) && /[^KE]/.test(classes);
    const tellEnded = (keyspace: KeyspaceNumber, key: Buffer) => {
      this.tell('expired', keyspace, key);
    };
    this.#servers.hearEnded(this.wants('expired') ? tellEnded : undefined);
  }

  wants(event: EventName): boolean {
    return this.#isOn && isEventIn(this.#classes, event);
  }

  tell(event: EventName, keyspace: KeyspaceNumber, key: Buffer): void {
    if (!this.wants(event)) return;
    // The key is a view of what has arrived, which is used again.
    const kept = Buffer.from(key);
    const name = Buffer.from(event);
    if (this.#classes.includes('K')) {
      this.#say(Buffer.concat([Buffer.from(`__keyspace@${keyspace}__:`), kept]), name);
    }
    if (this.#classes.includes('E')) {
      this.#say(Buffer.from(`__keyevent@${keyspace}__:${event}`), kept);
    }
  }

  #say(channel: Buffer, message: Buffer): void {
    if (this.#said.length === 0) this.#turnEnd.add();
    this.#channels.publish('channels', channel, message);
    this.#said.push({ channel, message });
    this.#bytes += channel.length + message.length;
    if (this.#bytes >= MESSAGE_BYTES) this.#send();
  }

  #send(): void {
    if (this.#said.length === 0) return;
    this.#servers.ask(encodeQuestion({ kind: 'events', said: this.#said }));
    this.#said = [];
    this.#bytes = 0;
  }
}

/** Keeps what the commands of a transaction tell until it is written. */
export class HeldEvents implements EventSink {
  readonly #sink: EventSink;
  readonly #held: Parameters<EventSink['tell']>[] = [];

  constructor(sink: EventSink) {
    this.#sink = sink;
  }

  get isOn(): boolean {
    return this.#sink.isOn;
  }

  wants(event: EventName): boolean {
    return this.#sink.wants(event);
  }

  tell(...event: Parameters<EventSink['tell']>): void {
    this.#held.push(event);
  }

  release(): void {
    for (const event of this.#held.splice(0)) this.#sink.tell(...event);
  }
}

export interface WrittenKey {
  readonly keyspace: KeyspaceNumber;
  readonly key: Buffer;
  readonly change: Change;
  /** What the command calls a put, if it is not `set`. */
  readonly as?: EventName | undefined;
}

/** Tells of a write that was acknowledged. */
export function tellWrite(sink: EventSink, written: WrittenKey, { previous }: WriteOk): void {
  const { keyspace, key, change, as } = written;
  // RENAME, COPY and RESTORE put a value in the place of another, which is gone.
  const isNew = (previous === undefined || as !== undefined) && !isRemoval(change);
  for (const each of change.kind === 'put-all' ? [key, ...keysOf(change)] : [key]) {
    if (isNew) sink.tell('new', keyspace, each);
    for (const event of eventsOf(change, as)) sink.tell(event, keyspace, each);
  }
}

function keysOf({ others }: Extract<Change, { kind: 'put-all' }>): readonly Buffer[] {
  return others.map(({ key }) => key);
}

function isRemoval(change: Change): boolean {
  return eventsOf(change, undefined).includes('del');
}

function eventsOf(change: Change, as: EventName | undefined): readonly EventName[] {
  switch (change.kind) {
    case 'put':
      if (as !== undefined) return [as];
      return typeof change.expiresAt === 'number' && change.expiresAt > 0
        ? ['set', 'expire']
        : ['set'];
    case 'put-all':
      return ['set'];
    case 'delete':
      return ['del'];
    case 'expire':
      return [change.expiresAt === 0 ? 'persist' : 'expire'];
    case 'edit':
      return [change.name === 'expiry' ? eventOfExpiry(change.words) : EVENT_OF_EDIT[change.name]];
  }
}

const EVENT_OF_EDIT = {
  add: 'incrby',
  'add-float': 'incrbyfloat',
  append: 'append',
  'set-range': 'setrange',
  'set-bit': 'setbit',
  'bit-field': 'setbit',
} as const satisfies Record<string, EventName>;

/** See datatypes/expiry-edit.ts. */
function eventOfExpiry([at, ...conditions]: readonly Buffer[]): EventName {
  if (conditions.some((word) => word.toString('latin1') === 'past')) return 'del';
  return at?.toString('latin1') === '0' ? 'persist' : 'expire';
}
