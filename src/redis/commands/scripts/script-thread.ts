// The worker thread of a slow script (see slow-scripts.ts). It has no data: it sends each command
// to the server's thread, and blocks until the reply arrives.

import { parentPort, receiveMessageOnPort, workerData } from 'node:worker_threads';
import { HeapShrinker } from '../../../base/host/heap-shrinker.ts';
import type { WorkerData } from '../../../base/host/worker-thread.ts';
import { adoptCommandLimits } from '../../../parts/datatypes/command-memory.ts';
import { isError } from '../replies/reply.ts';
import { RespWriter } from '../replies/resp-writer.ts';
import { syntaxErrorReply } from './script-cache.ts';
import { CompiledScripts, checkSource, runProgram } from './script-engine.ts';
import type { ScriptHost } from './script-host.ts';
import {
  type ScriptValue,
  sizeOf,
  toReply,
  toScriptValue,
  ValueLimitError,
} from './script-values.ts';
import type { ThreadData, ThreadJob, ThreadRequest, ThreadResponse } from './slow-scripts.ts';

/**
 * Maximum size of a result that is sent to the main thread unencoded. That thread converts a result
 * of this size, or 8,000 items, in a few milliseconds.
 */
const UNENCODED_BYTES_MAX = 128 * 1024;

const port = parentPort as NonNullable<typeof parentPort>;
const { signal, replyPort } = workerData as WorkerData<ThreadData>;
const compiled = new CompiledScripts();
HeapShrinker.start();

port.on('message', ({ job, limits, sinceMs }: ThreadJob) => {
  adoptCommandLimits(limits);
  const { replies = [], clockReadings = [] } = 'replies' in job ? job : {};
  const originMs = performance.now() - sinceMs;
  let commandCount = 0;
  let clockReadingCount = 0;
  let logLineCount = 0;
  let work = 0;
  const host: ScriptHost = {
    memoryBytesMax: limits.scriptBytesMax,
    call(words, protocol) {
      if (commandCount < replies.length) return replies[commandCount++] as ScriptValue;
      return request({ kind: 'call', words, protocol }) as ScriptValue;
    },
    isAllowed: (words) => request({ kind: 'check', words }) as boolean | undefined,
    log(level, text) {
      // Logging waits for the main thread, whose message queue would otherwise grow without limit.
      if (++logLineCount > job.loggedLineCount) request({ kind: 'log', level, text });
    },
    onWork(units) {
      work += units;
    },
    seconds: () => clockReadings[clockReadingCount++] ?? (performance.now() - originMs) / 1_000,
  };
  try {
    if (!('replies' in job)) {
      send({ kind: 'checked', result: checkSource(compiled, job, host) });
      return;
    }
    const program = compiled.compile(job, host);
    const value =
      typeof program === 'string'
        ? toScriptValue(syntaxErrorReply(program), 2)
        : (runProgram(program, job, host) as ScriptValue);
    const isLarge = job.mayEncode && sizeOf(value) > UNENCODED_BYTES_MAX;
    if (!isLarge || !sendEncoded(value, work)) send({ kind: 'done', value, work });
  } catch (thrown) {
    if (!(thrown instanceof ValueLimitError)) throw thrown;
    send({ kind: 'refused', text: thrown.message });
  }
});

/** Transfers the bytes of a reply without a copy. Returns false for an error, which INFO counts. */
function sendEncoded(value: ScriptValue, work: number): boolean {
  const reply = toReply(value);
  if (isError(reply)) return false;
  const resp2 = [RespWriter.encode(reply, 2)];
  const resp3 = isSameInBothProtocols(value) ? [] : [RespWriter.encode(reply, 3)];
  const message: ThreadRequest = {
    kind: 'encoded',
    reply: { kind: 'encoded', resp2, resp3 },
    work,
  };
  replyPort.postMessage(
    message,
    [...resp2, ...resp3].map(({ buffer }) => buffer),
  );
  return true;
}

function isSameInBothProtocols(value: ScriptValue): boolean {
  if (Array.isArray(value)) return value.every(isSameInBothProtocols);
  return typeof value === 'string' || typeof value === 'number';
}

function send(message: ThreadRequest): void {
  replyPort.postMessage(message);
}

function request(message: ThreadRequest): ThreadResponse {
  send(message);
  for (;;) {
    Atomics.wait(signal, 0, 0);
    Atomics.store(signal, 0, 0);
    const received = receiveMessageOnPort(port);
    if (received !== undefined) return received.message as ThreadResponse;
    // The server sets the signal before it notifies, so a wake-up may belong to the last response.
  }
}
