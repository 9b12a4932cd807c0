// Requests from a process to its child over their IPC channel. No timer is involved, so the calls
// also work in a test that has replaced the timers.

import type { ChildProcess } from 'node:child_process';
import { type ErrorCode, KvorumError } from '../errors.ts';

interface Reply {
  readonly id: number;
  readonly result?: unknown;
  readonly error?: { readonly code: ErrorCode; readonly message: string; readonly fix: string };
}

/** Resolves with the result, or with undefined if the child has ended without a reply. */
export type IpcCall<Request, Result> = (request: Request) => Promise<Result | undefined>;

/** Returns the function that calls the handler which the child has passed to serveIpcCalls(). */
export function createIpcCall<Request, Result>(child: ChildProcess): IpcCall<Request, Result> {
  const pending = new Map<number, (reply: Reply) => void>();
  let lastId = 0;
  let hasEnded = false;
  child.on('message', (reply: Reply) => pending.get(reply.id)?.(reply));
  child.once('close', () => {
    hasEnded = true;
    for (const [id, resolve] of pending) resolve({ id });
  });
  return async (request) => {
    if (hasEnded) return undefined;
    const id = ++lastId;
    const { result, error } = await new Promise<Reply>((resolve) => {
      // Sending fails only if the child is ending, and its end resolves the call.
      if (child.connected) child.send({ id, request }, () => undefined);
      pending.set(id, resolve);
    });
    pending.delete(id);
    if (error !== undefined) throw new KvorumError(error.code, error.message, error.fix);
    return result as Result | undefined;
  };
}

/** Answers the calls of the parent. Any error but a KvorumError is a bug, and stays uncaught. */
export function serveIpcCalls<Request>(handle: (request: Request) => unknown): void {
  // Sending fails only if the parent has ended.
  const send = (reply: Reply) => process.send?.(reply, undefined, undefined, () => undefined);
  process.on('message', async (call) => {
    const { id, request } = call as { id: number; request: Request };
    try {
      send({ id, result: await handle(request) });
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      send({ id, error: { code: error.code, message: error.message, fix: error.fix } });
    }
  });
}
