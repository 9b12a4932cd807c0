// The call of a command that a client of this node has sent. A data command (commands/) sees only
// its `Call`. The server's own commands, such as CLIENT and INFO, also see the connection and the
// node.

import type { Store } from '../../cluster/node/store.ts';
import type { Proposal } from '../../log/leader/proposals/proposal.ts';
import type { Call } from '../commands/call.ts';
import { type Command, commandGroup, NO_KEYS, type Row } from '../commands/command.ts';
import type { Reply } from '../commands/replies/reply.ts';
import type { Session } from '../sessions/session.ts';
import type { ResultHolder } from './result-memory.ts';
import type { RespServerInfo } from './server-state.ts';

export interface ClientCall extends Call {
  readonly command: ServerCommand;
  readonly session: Session;
  readonly store: Store;
  readonly server: RespServerInfo;
  /**
   * The command's record, if it has a place in the client queue of its connection. Earlier commands
   * may then still be on their way, so the command must use its keys on the leader.
   */
  readonly proposal: Proposal | undefined;
  /** The record that will write the reply. In a transaction, it is the record of EXEC. */
  readonly resultHolder: ResultHolder | undefined;
}

/** Stands for a reply that a ReplyReceiver will get. */
export const SENT: Reply = { kind: 'silence' };

export type ServerCommand = Command<ClientCall>;
export type ServerRow = Row<ClientCall>;

/** Converts the rows of a group of the server's commands. */
export const serverCommands = commandGroup<ClientCall>;

/** Returns a function that completes rows with shared fields. By default a row has no keys. */
export function rowsWith<Field extends keyof ServerRow>(shared: Pick<ServerRow, Field>) {
  return (row: Omit<ServerRow, Field | 'keys'> & Partial<ServerRow>) => {
    return { keys: NO_KEYS, ...shared, ...row } as ServerRow;
  };
}
