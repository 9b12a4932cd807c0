// Starts the worker threads of a node. A thread replies over a channel of its own, because others
// also write to its `parentPort`: Node.js in watch mode, preloaded modules and merge modules.

import {
  MessageChannel,
  type MessagePort,
  type ResourceLimits,
  receiveMessageOnPort,
  Worker,
} from 'node:worker_threads';
import { NEEDS_PRELOADED_MODULES, withoutNodeOptions } from './inherited-options.ts';

/** The `workerData` of a thread. */
export type WorkerData<Data> = Data & { readonly replyPort: MessagePort };

export interface WorkerThreadOptions<Reply> {
  readonly name: string;
  readonly data: object;
  readonly resourceLimits?: ResourceLimits;
  /** Such modules may need the loaders of the process. */
  readonly loadsUserModules?: boolean;
  readonly onReply: (reply: Reply) => void;
}

export function startWorkerThread<Reply>(url: URL, options: WorkerThreadOptions<Reply>): Worker {
  const { name, data, resourceLimits, loadsUserModules, onReply } = options;
  const { port1: replies, port2: replyPort } = new MessageChannel();
  // A preloaded module would run again on the thread, where it fails if it opens a port, for
  // example. But a thread with options of its own would escape the permission model of Node.js.
  const inheritsOptions =
    loadsUserModules || NEEDS_PRELOADED_MODULES || process.permission !== undefined;
  // A thread takes this variable from the process, not from `env`. Coverage makes scripts ten times
  // as slow.
  delete process.env.NODE_V8_COVERAGE;
  const worker = new Worker(url, {
    name,
    resourceLimits,
    workerData: { ...data, replyPort },
    transferList: [replyPort],
    execArgv: inheritsOptions ? undefined : [],
    env: inheritsOptions ? undefined : withoutNodeOptions(process.env),
  });
  // The worker alone decides whether the process stays alive.
  replies.on('message', onReply).unref();
  // The last replies of a thread arrive before the caller learns of its exit.
  worker.once('exit', () => {
    for (let last = receiveMessageOnPort(replies); last; last = receiveMessageOnPort(replies)) {
      onReply(last.message);
    }
    replies.close();
  });
  return worker;
}

/** Returns the processor time of a thread, or 0 if it is not running. */
export async function readCpuMs(worker: Worker): Promise<number> {
  const usage = await worker.cpuUsage().catch(() => undefined);
  return usage === undefined ? 0 : (usage.user + usage.system) / 1_000;
}
