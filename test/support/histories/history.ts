// What several connections have sent to a server, and what they have received. A history begins
// with missing keys. Its last operations read all keys, so they stand for the final state.

export type Words = readonly string[];

/** A reply of RESP2. An error is its text after a minus sign. */
export type Reply = string | number | null | readonly Reply[];

/** A single command, or the commands between MULTI and EXEC. */
export interface Request {
  readonly commands: readonly Words[];
  readonly isTransaction: boolean;
}

export interface Operation extends Request {
  readonly connection: number;
  readonly reply: Reply;
  /** Readings of one logical clock. The operations of a pipeline have the same two readings. */
  readonly sentAt: number;
  readonly repliedAt: number;
  /** Set if the command is known to have blocked before any later operation was sent. */
  readonly isBlocked: boolean;
  /** Set if the checker has split this operation from a read of several keys. */
  readonly partOf?: Operation;
}

/** The operations of each connection are in the order in which it has sent them. */
export type History = readonly Operation[];

/** Parses a command such as `GET a`, or a transaction such as `MULTI GET a, INCR b`. */
export function parseRequest(text: string): Request {
  const commands = text.replace(/^MULTI /, '').split(', ');
  return {
    commands: commands.map((command) => command.split(' ')),
    isTransaction: text.startsWith('MULTI '),
  };
}

export function formatOperation(operation: Operation): string {
  const { commands, connection, isBlocked, isTransaction, repliedAt, reply, sentAt } = operation;
  const text = commands.map((words) => words.join(' ')).join(', ');
  const request = `${isTransaction ? 'MULTI ' : ''}${text}${isBlocked ? ' (blocked)' : ''}`;
  const origin = `connection ${connection}, ${sentAt} to ${repliedAt}`;
  return `${origin}: ${request} → ${JSON.stringify(reply)}`;
}
