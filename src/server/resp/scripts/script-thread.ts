// The worker thread of a slow script (see slow-scripts.ts). It has no data: it sends each command
// to the server's thread, and blocks until the reply arrives.

import { parentPort, receiveMessageOnPort, workerData } from 'node:worker_threads';
import { notCompiled } from './script-cache.ts';
import { CompiledScripts, runProgram } from './script-engine.ts';
import type { ScriptHost } from './script-host.ts';
import { type ScriptValue, toScriptValue, ValueLimitError } from './script-values.ts';
import type { ThreadData, ThreadJob, ThreadRequest, ThreadResponse } from './slow-scripts.ts';

const port = parentPort as NonNullable<typeof parentPort>;
const { signal, memoryBytesMax } = workerData as ThreadData;
const compiled = new CompiledScripts();

port.on('message', (job: ThreadJob) => {
  let commandCount = 0;
  let logLineCount = 0;
  let work = 0;
  const host: ScriptHost = {
    memoryBytesMax,
    call(words, protocol) {
      if (commandCount < job.replies.length) return job.replies[commandCount++] as ScriptValue;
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
    seconds: () => Number(process.hrtime.bigint()) / 1e9,
  };
  try {
    const program = compiled.compile(job, host);
    const value =
      typeof program === 'string'
        ? toScriptValue(notCompiled(program), 2)
        : runProgram(program, job, host);
    send({ kind: 'done', value, work });
  } catch (thrown) {
    if (!(thrown instanceof ValueLimitError)) throw thrown;
    send({ kind: 'refused', text: thrown.message });
  }
});

function send(message: ThreadRequest): void {
  port.postMessage(message);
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
