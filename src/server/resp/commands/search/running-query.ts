// A query of any kind, from its arrival until it has its reply. All its steps and waits go through
// this class, which ends them at the query's timeout or when its client has gone, and pauses them
// while the node has no memory for the result (result-memory.ts).

import { hasCode, KvorumError } from '../../../../base/errors.ts';
import type { Timer } from '../../../../base/host/host.ts';
import type { IndexName } from '../../../../cluster/node/search/index-definitions.ts';
import {
  CUT_EXPIRED,
  type IndexSnapshot,
  type OpenedIndex,
  type OpenOptions,
  type SearchIndexes,
} from '../../../../cluster/node/search/search-indexes.ts';
import { commandLimits } from '../../../../parts/datatypes/command-memory.ts';
import type { Steps } from '../../../../parts/datatypes/steps.ts';
import type { IndexDefinition } from '../../../../parts/search/definition.ts';
import { refuse, SearchError } from '../../../../parts/search/option-reader.ts';
import type { MemoryMeter } from '../../../../parts/search/result-page.ts';
import type { SearchIndex } from '../../../../parts/search/search-index.ts';
import type { Source } from '../../../../parts/search/source.ts';
import type { ClientCall } from '../../../../redis/server-state/client-call.ts';
import type { ResultReservation } from '../../../../redis/server-state/result-memory.ts';

/** The documents that a query reads at once. */
export const FETCHED_KEYS_MAX = 256;
/** The feed fetches this much of large documents at once, so a larger read would be no faster. */
const READ_BYTES = 2 * 1024 * 1024;
/** The size of the documents of an index from which no query has read yet. */
const ASSUMED_DOCUMENT_BYTES = 32 * 1024;

/** Limits the evaluation of a query without TIMEOUT. A scan of a million vectors takes a second. */
const DEFAULT_TIMEOUT_MS = 60_000;
/** A longer TIMEOUT would overflow a timer. It is 24 days. */
const TIMEOUT_MS_MAX = 2 ** 31 - 1;

/** A query runs again if the replicas have forgotten a document of its snapshot. */
const ATTEMPTS_MAX = 3;

/** Libraries compare this text with that of Redis. */
const TIMED_OUT = new SearchError('Timeout limit was reached');
const CLIENT_GONE = new KvorumError('CLOSED', 'the client has disconnected', 'Connect again.');
/** Interrupts a read of documents, so that a waiting query holds none of them. */
const OUT_OF_ROOM = new Error('the result must wait for memory');

/** A client, or another node that reads a cursor for its client. */
interface QueryCaller extends Pick<ClientCall, 'args' | 'server' | 'resultHolder'> {
  readonly session: { readonly isClosed: boolean };
}

interface TimedRequest {
  /** The value of TIMEOUT. The default applies to 0 as well. */
  readonly timeoutMs: number | undefined;
}

/** Takes the document of a key, or undefined if the key does not exist. */
type DocumentConsumer = (key: string, source: Source | undefined) => Steps<void>;

type DocumentSource = Pick<OpenedIndex<unknown>, 'index' | 'readDocuments'>;

/** The mean size of the documents that were read last from each index. */
const meanDocumentBytes = new WeakMap<SearchIndex, number>();

export class RunningQuery implements MemoryMeter {
  readonly #call: QueryCaller;
  readonly #search: SearchIndexes;
  readonly #result: ResultReservation;
  readonly #arrivalMs: number;
  readonly #timeout = Promise.withResolvers<never>();
  /** The size of the reply, which in a transaction includes the earlier results. */
  #replyBytes: number;
  #snapshot: IndexSnapshot['snapshot'] | undefined;
  #timer: Timer | undefined;
  #endMs = Number.POSITIVE_INFINITY;

  private constructor(call: QueryCaller, search: SearchIndexes, arrivalMs: number) {
    this.#call = call;
    this.#search = search;
    const options = { holder: call.resultHolder, checkActive: this.checkActive };
    this.#result = call.server.resultMemory.reserve(call.session, options);
    this.#replyBytes = call.resultHolder?.resultBytes ?? 0;
    this.#arrivalMs = arrivalMs;
  }

  /**
   * Resolves with the reply of `work`. At the timeout, it rejects at once, and `work` fails after
   * its current step or wait. The bytes that `work` has added count until the reply is written.
   * If `work` rejects with CUT_EXPIRED, it is called again with a new query.
   */
  static async answer<Result>(
    call: QueryCaller,
    search: SearchIndexes,
    work: (query: RunningQuery) => Promise<Result>,
  ): Promise<Result> {
    const arrivalMs = call.server.clock.monotonicMs();
    for (let attempt = 1; ; attempt++) {
      try {
        return await new RunningQuery(call, search, arrivalMs).#attempt(work);
      } catch (error) {
        if (error !== CUT_EXPIRED || attempt === ATTEMPTS_MAX) throw error;
      }
    }
  }

  async #attempt<Result>(work: (query: RunningQuery) => Promise<Result>): Promise<Result> {
    const call = this.#call;
    const result = this.#result;
    try {
      const working = work(this).finally(() => this.#snapshot?.close());
      const reply = await Promise.race([working, this.#timeout.promise]);
      if (call.resultHolder === undefined) {
        result.finish();
        result.release();
      } else call.resultHolder.holdResult(result);
      return reply;
    } catch (error) {
      result.release();
      throw error;
    } finally {
      this.#timer?.cancel();
      this.#endMs = Number.NEGATIVE_INFINITY;
    }
  }

  /** Opens an index. See SearchIndexes.open() for the parameters. */
  async open<Request extends TimedRequest>(
    name: IndexName,
    prepare: (definition: IndexDefinition) => Request,
    listFields?: OpenOptions<Request>['listFields'],
  ): Promise<OpenedIndex<Request>> {
    const { args, server } = this.#call;
    let isParsed = false;
    const parse = (definition: IndexDefinition) => {
      const request = prepare(definition);
      isParsed = true;
      if (request.timeoutMs) this.limitTime(request.timeoutMs);
      return request;
    };
    const checkActive = () => {
      this.checkActive();
      const waitedMs = server.clock.monotonicMs() - this.#arrivalMs;
      if (!isParsed && waitedMs > guessTimeoutMs(args)) throw TIMED_OUT;
    };
    const opened = await this.#search
      .open(name, parse, { checkActive, listFields })
      .catch((error) => {
        if (hasCode(error, 'OVERLOADED')) server.indexLag.record(error);
        throw error;
      });
    if (opened === undefined) throw new SearchError(`${name.name}: no such index`);
    this.limitTime(opened.prepared.timeoutMs);
    this.checkActive();
    return opened;
  }

  /** Like open(), for a query that sees each transaction as a whole or not at all. */
  async openSnapshot<Request extends TimedRequest>(
    name: IndexName,
    prepare: (definition: IndexDefinition) => Request,
    listFields?: OpenOptions<Request>['listFields'],
  ): Promise<OpenedIndex<Request> & IndexSnapshot> {
    for (;;) {
      const opened = await this.open(name, prepare, listFields);
      // The next pass may have changed the index meanwhile.
      const state = opened.openSnapshot(opened.index);
      this.#snapshot = state?.snapshot;
      if (state !== undefined) return { ...opened, ...state };
    }
  }

  /** Applies TIMEOUT from the arrival on, or else the default from now on. open() calls it. */
  limitTime(timeoutMs: number | undefined): void {
    if (this.#endMs !== Number.POSITIVE_INFINITY) return;
    const { clock } = this.#call.server;
    const nowMs = clock.monotonicMs();
    this.#endMs = timeoutMs ? this.#arrivalMs + timeoutMs : nowMs + DEFAULT_TIMEOUT_MS;
    if (!timeoutMs || timeoutMs > TIMEOUT_MS_MAX) return;
    const leftMs = Math.max(0, this.#endMs - nowMs);
    this.#timer = clock.after(leftMs, () => this.#timeout.reject(TIMED_OUT));
  }

  readonly checkActive = (): void => {
    const { server, session } = this.#call;
    if (session.isClosed) throw CLIENT_GONE;
    if (server.clock.monotonicMs() > this.#endMs) throw TIMED_OUT;
  };

  /** Counts memory of the result, and refuses a result that is too large for a reply. */
  add(bytes: number): void {
    this.#result.add(bytes);
    this.#replyBytes += bytes;
    const { replyBytesMax } = commandLimits();
    if (bytes > 0 && this.#replyBytes > replyBytesMax) {
      refuse(
        `ERR the results take more than ${replyBytesMax} bytes. ` +
          'Read them in pages with LIMIT, or choose fields with RETURN or LOAD.',
      );
    }
  }

  /** Runs a computation in time slices. Between two steps, it may wait for memory. */
  async run<Result>(steps: Steps<Result>): Promise<Result> {
    try {
      for (;;) {
        const step = await this.#search.run(this.#runWhileRoom(steps), this.checkActive);
        if (step.done) return step.value;
        await this.#result.waitForRoom();
        this.checkActive();
      }
    } finally {
      steps.return(undefined as Result);
    }
  }

  /** Reads the documents of some keys, and passes each of them to `accept` once, in order. */
  async readDocuments(
    opened: DocumentSource,
    keys: readonly string[],
    accept: DocumentConsumer,
  ): Promise<void> {
    for (let readCount = 0; readCount < keys.length;) {
      readCount += await this.#readSome(opened, keys.slice(readCount), accept);
    }
    this.checkActive();
  }

  /**
   * Reads as many of the documents as fit into one read, and returns their number. They arrive
   * together, so their expected size is reserved first. The read ends early if they turn out to be
   * much larger while the result has no room.
   */
  async #readSome(
    opened: DocumentSource,
    keys: readonly string[],
    accept: DocumentConsumer,
  ): Promise<number> {
    const meanBytes = meanDocumentBytes.get(opened.index) ?? ASSUMED_DOCUMENT_BYTES;
    const wanted = keys.slice(0, Math.ceil(READ_BYTES / meanBytes));
    const expectedBytes = wanted.length * meanBytes;
    await this.#result.waitForRoom(expectedBytes);
    let readCount = 0;
    let readBytes = 0;
    try {
      this.checkActive();
      await opened.readDocuments(
        wanted,
        async (key, source) => {
          await this.#search.run(accept(key, source), this.checkActive);
          readCount += 1;
          readBytes += key.length + measureSource(source);
          meanDocumentBytes.set(opened.index, Math.ceil((readBytes + 1) / readCount));
          if (readBytes > 2 * expectedBytes && !this.#result.hasRoom) throw OUT_OF_ROOM;
        },
        this.checkActive,
      );
    } catch (error) {
      if (error !== OUT_OF_ROOM) throw error;
    } finally {
      this.#result.add(-expectedBytes);
    }
    return readCount;
  }

  *#runWhileRoom<Result>(steps: Steps<Result>): Steps<IteratorResult<void, Result>> {
    for (;;) {
      const step = steps.next();
      if (step.done || !this.#result.hasRoom) return step;
      yield;
    }
  }
}

function measureSource(source: Source | undefined): number {
  if (source?.type !== 'hash') return source?.text.length ?? 0;
  let bytes = 0;
  for (const [name, value] of source.fields) bytes += name.length + value.length;
  return bytes;
}

/** Limits the wait for a definition, without which the options cannot be parsed. */
function guessTimeoutMs(args: readonly Buffer[]): number {
  const isOption = (word: Buffer) => word.length === 7 && /^timeout$/i.test(word.toString());
  const options = args.slice(3);
  const at = options.findLastIndex(isOption);
  return (at >= 0 && Number(options[at + 1]?.toString())) || Number.POSITIVE_INFINITY;
}
