// Sends generated pipelines to a real or simulated server, and records their history.

import type { Pipeline, Plan } from './generated-pipelines.ts';
import type { History, Operation, Reply, Words } from './history.ts';

export interface HistoryTarget {
  /** Sends the commands in one piece on the connection with this number. */
  send(connection: number, commands: readonly Words[]): Promise<Reply[]>;
  /** Resolves when so many clients are blocked. Without it, their priority is not checked. */
  untilBlocked?(count: number): Promise<unknown>;
}

export async function recordHistory(target: HistoryTarget, plan: Plan): Promise<History> {
  const operations: Operation[] = [];
  let clock = 0;

  async function send(connection: number, pipeline: Pipeline, isBlocked = false): Promise<void> {
    const requests = pipeline.map(({ commands, isTransaction }) => {
      return isTransaction ? [['MULTI'], ...commands, ['EXEC']] : commands;
    });
    const sentAt = ++clock;
    const replies = await target.send(connection, requests.flat());
    const repliedAt = ++clock;
    for (const [index, request] of pipeline.entries()) {
      const reply = replies.splice(0, requests[index]!.length).at(-1) as Reply;
      operations.push({ ...request, connection, reply, sentAt, repliedAt, isBlocked });
    }
  }

  const blocked: Promise<void>[] = [];
  for (const request of plan.blocked) {
    const connection = plan.connections.length + blocked.length;
    blocked.push(send(connection, [request], target.untilBlocked !== undefined));
    await target.untilBlocked?.(blocked.length);
  }
  await Promise.all(
    plan.connections.map(async (pipelines, connection) => {
      for (const pipeline of pipelines) await send(connection, pipeline);
    }),
  );
  if (blocked.length > 0) await Promise.all([send(0, plan.release), ...blocked]);
  await send(0, plan.finalReads);
  return operations.sort((a, b) => a.sentAt - b.sentAt);
}
