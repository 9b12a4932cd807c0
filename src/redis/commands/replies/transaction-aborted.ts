// The exception that aborts a transaction, or a script and the transaction that contains it. The
// client gets its reply, and all writes and messages are discarded.

import type { Reply } from './reply.ts';

export class TransactionAborted extends Error {
  readonly reply: Reply;

  constructor(reply: Reply) {
    super('the transaction was aborted');
    this.reply = reply;
  }
}
