// The messages of the commit model, and the procedures that wait for them. A message may be lost,
// repeated or delayed for any time, and its sender may give up or crash at any moment.

import type { GroupId } from '../../../src/dynamo/protocol/group-id.ts';
import type {
  CommitRequest,
  Grant,
} from '../../../src/dynamo/protocol/messages/commit-messages.ts';
import type { Response, TermCheck } from '../../../src/log/commit/coordinator.ts';

/** The answer to `lock`. It has no value if another transaction has the key. */
export interface LockAnswer {
  readonly grant: Grant;
  readonly value: string | undefined;
}

export type Reply = Response | LockAnswer;

export interface ModelCall {
  readonly group: GroupId;
  readonly request: CommitRequest | TermCheck;
}

export type ModelProcedure<Result> = Generator<readonly ModelCall[], Result, readonly Reply[]>;

export interface Process {
  readonly name: string;
  readonly procedure: ModelProcedure<void>;
  awaited: readonly Exchange[];
}

/** A call, which all copies of its request and of its reply share. */
export interface Exchange extends ModelCall {
  readonly process: Process;
  isExecuted: boolean;
  /** The first reply that has arrived. */
  reply: Reply | undefined;
}

export interface Message {
  readonly exchange: Exchange;
  /** Undefined on the way to the leader. */
  readonly reply: Reply | undefined;
  isDelayed: boolean;
}

export function indexOfGroup({ members }: GroupId): number {
  return members[0] as number;
}

export function describeMessage({ exchange, reply }: Message): string {
  const { group, request } = exchange;
  const call = `${request.kind} ${request.id} at g${indexOfGroup(group)}`;
  return reply === undefined ? call : `the reply to ${call}`;
}

export class Network {
  /** The oldest message is first. */
  readonly messages = new Set<Message>();
  readonly processes = new Set<Process>();

  start(name: string, procedure: ModelProcedure<void>): void {
    const process = { name, procedure, awaited: [] };
    this.processes.add(process);
    this.#continue(process);
  }

  /** Ends the process. Its messages stay under way. */
  crash(process: Process): void {
    this.processes.delete(process);
    process.procedure.return();
  }

  send(exchange: Exchange, reply?: Reply): void {
    this.messages.add({ exchange, reply, isDelayed: false });
  }

  receive(exchange: Exchange, reply: Reply): void {
    exchange.reply ??= reply;
    this.#continue(exchange.process);
  }

  /** Removes and returns the requests of the same kind that are on their way to the same group. */
  takeRequestsLike({ group, request }: Exchange): Exchange[] {
    const alike = [...this.messages].filter(({ exchange, isDelayed, reply }) => {
      if (isDelayed || reply !== undefined) return false;
      return exchange.group === group && exchange.request.kind === request.kind;
    });
    for (const message of alike) this.messages.delete(message);
    return alike.map(({ exchange }) => exchange);
  }

  repeat(message: Message): void {
    this.messages.add({ ...message, isDelayed: true });
  }

  /** The sender gives up, and the message may still arrive. */
  timeOut(message: Message): void {
    message.isDelayed = true;
    this.receive(message.exchange, 'unknown');
  }

  lose(message: Message): void {
    const { exchange } = message;
    this.messages.delete(message);
    const hasCopy = this.messages.values().some((other) => other.exchange === exchange);
    this.receive(exchange, exchange.isExecuted || hasCopy ? 'unknown' : 'unexecuted');
  }

  #continue(process: Process): void {
    while (this.processes.has(process) && process.awaited.every(({ reply }) => reply)) {
      const step = process.procedure.next(process.awaited.map(({ reply }) => reply as Reply));
      if (step.done) this.processes.delete(process);
      process.awaited = (step.value ?? []).map(({ group, request }) => {
        return { group, request, process, isExecuted: false, reply: undefined };
      });
      for (const exchange of process.awaited) this.send(exchange);
    }
  }
}
