// What the commands of a transaction do besides changing keys: statistics, MONITOR lines, keyspace
// events and messages. The commands may run several times, and on another node, so they only record
// these effects. The client's node performs them once, after the commit
// (routing/replay-journal.ts).

import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { LiveValue, WriteOk } from '../../../dynamo/protocol/request.ts';
import type { Denial } from '../../../parts/access/rights.ts';
import type { Commands } from '../command-list.ts';
import {
  type AccessingCall,
  type DeniedIn,
  type Effects,
  type HitCounts,
  timeToLiveMs,
} from '../effects.ts';
import { type EventName, type EventSink, isEventEnabled } from '../keyspace-events.ts';
import type { Reply } from '../replies/reply.ts';

/** Entries are tuples, so that they are encoded like replies. */
export type JournalEntry =
  | readonly [kind: 'call', command: string, tookUs: number, failures: 0 | 1]
  | readonly [kind: 'rejected', command: string]
  | readonly [kind: 'error', text: string]
  /** A slow command of a script or an EXEC. The whole run has only its name as `args`. */
  | readonly [kind: 'slow', args: readonly Buffer[], tookUs: number]
  | readonly [kind: 'hot', key: Buffer]
  | readonly [kind: 'denied', reason: Denial['kind'], context: DeniedIn, object: string]
  | readonly [kind: 'monitor', line: string]
  | readonly [kind: 'event', event: EventName, key: Buffer]
  /** A PUBLISH or SPUBLISH of a script. */
  | readonly [kind: 'message', args: readonly Buffer[]]
  /** The rank of a key that a transaction with events or messages has used (key-rank.ts). */
  | readonly [
      kind: 'rank',
      keyId: number,
      originTime: number,
      originNode: number,
      time: number,
      isRead: 0 | 1,
    ]
  /** A key that a tracking client has read. The counter is 0 if the key was missing. */
  | readonly [kind: 'read', key: Buffer, actor: number, counter: number, leftMs: number]
  | readonly [kind: 'written', key: Buffer, actor: number, counter: number]
  /** The write of a NOLOOP client hides that of another client (Execution.onOverwrite). */
  | readonly [kind: 'overwritten', key: Buffer]
  /** A flush of these databases, which drops their search indexes. */
  | readonly [kind: 'flushed', databases: readonly number[]]
  /** The position of the next command that the client's node runs itself. */
  | readonly [kind: 'local', replyIndex: number];

/** The effects that the client's node wants to have recorded. */
export interface JournalOptions {
  /** The enabled classes of keyspace events; empty if no events are published. */
  readonly eventClasses: string;
  /** The client's address if MONITOR is running, otherwise empty. */
  readonly monitoredAddress: string;
  /** The threshold of the slow log in microseconds; negative if the log is disabled. */
  readonly slowerThanUs: number;
  /** Whether the dots of writes are needed, as for CLIENT TRACKING with NOLOOP. */
  readonly recordsWrites: boolean;
}

export const NO_EFFECTS: JournalOptions = {
  eventClasses: '',
  monitoredAddress: '',
  slowerThanUs: -1,
  recordsWrites: false,
};

export interface JournalContent {
  readonly entries: readonly JournalEntry[];
  readonly keyspaceHits: number;
  readonly keyspaceMisses: number;
}

/** Maximum size of the MONITOR lines of one transaction. */
const MONITORED_BYTES_MAX = 16 * 1024 * 1024;
/** These entries remain true when the writes of their commands are undone. */
const STATISTICS = new Set(['call', 'rejected', 'error', 'slow', 'hot', 'denied', 'read']);
const NO_ENTRIES: readonly JournalEntry[] = [];

/** Whether the entry may lead to a message that must be ordered by the transaction's keys. */
export function mayPublish(entry: JournalEntry): boolean {
  if (entry[0] === 'event') return entry[1] !== 'keymiss';
  return entry[0] === 'message' || entry[0] === 'local';
}

export class Journal implements Effects, EventSink, JournalContent {
  readonly options: JournalOptions;
  keyspaceHits = 0;
  keyspaceMisses = 0;
  /**
   * What a listing of keys must know about the transaction: the commands of an EXEC, the keys that
   * scripts may have changed, and whether all other keys are flushed. None of it leaves this node.
   */
  queuedCommands: Commands | undefined;
  scriptKeys: Buffer[] | undefined;
  hasFlushed = false;
  /** Set by a flush, and called after the last command. An error reply aborts the transaction. */
  finishFlush: (() => Promise<Reply>) | undefined;
  #monitoredBytes = 0;
  #entries: JournalEntry[] | undefined;

  constructor(options: JournalOptions) {
    this.options = options;
  }

  get entries(): readonly JournalEntry[] {
    return this.#entries ?? NO_ENTRIES;
  }

  get events(): EventSink {
    return this;
  }

  get hits(): HitCounts {
    return this;
  }

  add(entry: JournalEntry): void {
    if (this.#entries === undefined) this.#entries = [entry];
    else this.#entries.push(entry);
  }

  addScriptKey(key: Buffer): void {
    if (this.scriptKeys === undefined) this.scriptKeys = [key];
    else if (this.scriptKeys.at(-1) !== key) this.scriptKeys.push(key);
  }

  /** The client's node registers the keys with client tracking before it sends the transaction. */
  beforeRead(): void {}

  afterRead(call: AccessingCall, key: Buffer, value: LiveValue | undefined): void {
    if (!call.isTracked) return;
    const { actor = 0, counter = 0 } = value?.dot ?? {};
    this.add(['read', key, actor, counter, timeToLiveMs(call, value)]);
  }

  afterWrite(_: AccessingCall, key: Buffer, { dot }: WriteOk): void {
    if (this.options.recordsWrites) this.add(['written', key, dot.actor, dot.counter]);
  }

  recordDenial(reason: Denial['kind'], context: DeniedIn | undefined, object: string): void {
    this.add(['denied', reason, context ?? 'toplevel', object]);
  }

  get isOn(): boolean {
    return this.options.eventClasses !== '';
  }

  wants(event: EventName): boolean {
    return isEventEnabled(this.options.eventClasses, event);
  }

  publish(event: EventName, _: KeyspaceNumber, key: Buffer): void {
    if (this.wants(event)) this.add(['event', event, key]);
  }

  get wantsMonitorLines(): boolean {
    return this.options.monitoredAddress !== '' && this.#monitoredBytes <= MONITORED_BYTES_MAX;
  }

  addMonitorLine(line: string): void {
    this.#monitoredBytes += line.length;
    this.add(['monitor', this.wantsMonitorLines ? line : `${line} "... (more commands)"`]);
  }

  /** Removes the entries after the first `count`, except for statistics. */
  undoTo(count: number): void {
    for (const entry of this.#entries?.splice(count) ?? NO_ENTRIES) {
      if (STATISTICS.has(entry[0])) this.add(entry);
    }
  }

  /** Returns a function that removes all that is recorded later, for a command that runs again. */
  savepoint(): () => void {
    const { keyspaceHits, keyspaceMisses } = this;
    const { length } = this.entries;
    const monitoredBytes = this.#monitoredBytes;
    return () => {
      this.#entries?.splice(length);
      this.keyspaceHits = keyspaceHits;
      this.keyspaceMisses = keyspaceMisses;
      this.#monitoredBytes = monitoredBytes;
    };
  }
}
