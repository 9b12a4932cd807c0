// Sends entries without the large values that they repeat (protocol/messages/repeated-values.ts).
// A follower takes these values from its own log or copies before the Raft core sees the request.
// If it lacks a value, it refuses the request, and the leader's usual retransmission is complete.
//
// Invariant: a member logs and confirms only complete entries. So whatever happens to the earlier
// version afterwards, the entry is as durable as any other.

import { KvorumError } from '../../../base/errors.ts';
import { waitAtMost } from '../../../base/host/host.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { isSameDot } from '../../../dynamo/causality/dot.ts';
import { decodeObject } from '../../../dynamo/causality/object-format.ts';
import { LOG } from '../../../dynamo/causality/position.ts';
import { isMerged } from '../../../dynamo/causality/stored-object.ts';
import type { KeyAt, MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import type { AppendRequest, LogEntry } from '../../../dynamo/protocol/messages/log-messages.ts';
import {
  abridge,
  expand,
  fillIn,
  type RepeatedValue,
} from '../../../dynamo/protocol/messages/repeated-values.ts';
import { KeySpan, StoredSpan } from '../../../parts/storage/engine.ts';
import type { Group } from './group.ts';
import type { LogContext } from './log-context.ts';

/** A follower whose disk takes longer to deliver a value lets the leader send it. */
const READ_MS_MAX = 250;
const wanted = new KeySpan();
const found = new StoredSpan();

export class AbridgedAppends {
  readonly #context: LogContext;
  /** The followers to which an entry has been sent, by the list of its repeated values. */
  readonly #receivers = new WeakMap<readonly RepeatedValue[], Set<MemberIndex>>();
  /** The last request of each group that waits for the disk, or for an earlier request. */
  readonly #waiting = new Map<Group, Promise<unknown>>();

  constructor(context: LogContext) {
    this.#context = context;
  }

  /** Abridges the entries that the follower gets for the first time. */
  abridge(request: AppendRequest, to: MemberIndex): AppendRequest {
    if (!request.entries.some(hasRepeated)) return request;
    const entries = request.entries.map((entry) => {
      if (entry.repeated === undefined) return entry;
      const receivers = this.#receivers.get(entry.repeated) ?? new Set();
      if (receivers.has(to)) return entry;
      this.#receivers.set(entry.repeated, receivers.add(to));
      return abridge(entry);
    });
    return { ...request, entries };
  }

  /**
   * Returns the request with complete entries, or undefined if a value is missing. The requests of
   * a group keep their order. Throws or rejects with BAD_BYTES.
   */
  complete(group: Group, request: AppendRequest): MaybePromise<AppendRequest | undefined> {
    const earlier = this.#waiting.get(group);
    if (earlier === undefined && !request.entries.some(isAbridged)) return request;
    const completing = thenOrNow(earlier, () => this.#completeRest(group, request, []));
    if (!(completing instanceof Promise)) return completing;
    const waiting = Promise.allSettled([completing]).then(() => {
      if (this.#waiting.get(group) === waiting) this.#waiting.delete(group);
    });
    this.#waiting.set(group, waiting);
    return completing;
  }

  /** `entries` are the first entries of the request, which are complete. */
  #completeRest(
    group: Group,
    request: AppendRequest,
    entries: LogEntry[],
  ): MaybePromise<AppendRequest | undefined> {
    while (entries.length < request.entries.length) {
      const entry = expand(request.entries[entries.length] as LogEntry);
      const fills = (entry.repeated ?? []).map((value) => {
        const at = { keyspace: request.keyspace, slot: value.slot, key: value.key };
        const logged = findLogged(entries, at, value) ?? findLogged(group.log.entries, at, value);
        return thenOrNow(logged ?? this.#readCopy(at), (object) => tryFillIn(entry, value, object));
      });
      entries.push(entry);
      if (fills.every((isFilled) => isFilled === true)) continue;
      return Promise.all(fills).then((results) =>
        results.includes(false) ? undefined : this.#completeRest(group, request, entries),
      );
    }
    return { ...request, entries };
  }

  /** A result that needs no promise is valid until the next call to the engine. */
  #readCopy(at: KeyAt): MaybePromise<Buffer | undefined> {
    const peeked = this.#context.engine.peek(wanted.of(at), found);
    if (peeked === 'on-disk') return this.#loadCopy(at);
    return peeked === 'found' ? found.view() : undefined;
  }

  async #loadCopy(at: KeyAt): Promise<Buffer | undefined> {
    const { clock, engine } = this.#context;
    try {
      return (await waitAtMost(clock, READ_MS_MAX, () => engine.get(at)))?.value;
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      return undefined;
    }
  }
}

function hasRepeated({ repeated }: LogEntry): boolean {
  return repeated !== undefined;
}

function isAbridged({ omitted }: LogEntry): boolean {
  return omitted !== undefined;
}

/** Returns the object of the earlier write from its entry, which may not be applied yet. */
function findLogged(
  entries: readonly LogEntry[],
  at: KeyAt,
  value: RepeatedValue,
): Buffer | undefined {
  const { actor, counter } = value.dot;
  const entry = actor === LOG ? entries.find(({ position }) => position >= counter) : undefined;
  if (entry === undefined) return undefined;
  for (const item = new ItemReader(at.keyspace, entry.items); item.next();) {
    if (item.key.slot !== at.slot || !item.key.view().equals(at.key)) continue;
    return findValue(item.value.view(), value) && item.value.view();
  }
  return undefined;
}

function tryFillIn(entry: LogEntry, value: RepeatedValue, object: Buffer | undefined): boolean {
  const bytes = object && findValue(object, value);
  if (bytes !== undefined) fillIn(entry, value, bytes);
  return bytes !== undefined;
}

/** A write keeps its value, unless it is merged with other writes or becomes an empty stub. */
function findValue(encoded: Buffer, { dot, length, time }: RepeatedValue): Buffer | undefined {
  const object = decodeObject(encoded);
  const write = object.siblings.find((each) => isSameDot(each.dot, dot) && each.time === time);
  return write?.value.length === length && !isMerged(object) ? write.value : undefined;
}
