// The call of a command that a client of this node has sent. A data command (commands/) sees only
// its `Call`. The server's own commands, such as CLIENT and INFO, also see the connection and the
// node.

import type { Call } from '../../../commands/call.ts';
import { type Command, commandGroup, type Row } from '../../../commands/command.ts';
import type { Store } from '../../../node/store.ts';
import type { Ticket } from './command-sequence.ts';
import type { RespServerInfo } from './server-state.ts';
import type { Session } from './session.ts';

export interface ClientCall extends Call {
  readonly command: ServerCommand;
  readonly session: Session;
  readonly store: Store;
  readonly server: RespServerInfo;
  /** Set if earlier commands of the connection may still be on their way to the leader. */
  readonly ticket: Ticket | undefined;
}

export type ServerCommand = Command<ClientCall>;
export type ServerRow = Row<ClientCall>;

/** Converts the rows of a group of the server's commands. */
export const serverCommands = commandGroup<ClientCall>;
