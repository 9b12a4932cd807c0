// The exception with which the server stops a script.

import type { Reply } from '../protocol/reply.ts';

/** The client gets this reply, and all writes of the script are discarded. */
export class ScriptAborted extends Error {
  readonly reply: Reply;

  constructor(reply: Reply) {
    super('the script was aborted');
    this.reply = reply;
  }
}
