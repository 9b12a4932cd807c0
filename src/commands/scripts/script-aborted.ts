// The exception with which the server stops a script.

import type { Reply } from '../replies/reply.ts';

/**
 * Aborts a script. The client gets the error's reply, and all writes of the script, and of the
 * transaction that contains it, are discarded.
 */
export class ScriptAborted extends Error {
  readonly reply: Reply;

  constructor(reply: Reply) {
    super('the script was aborted');
    this.reply = reply;
  }
}
