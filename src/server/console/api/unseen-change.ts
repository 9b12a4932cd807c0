// The refusal of a write that would overwrite a change which the page has not shown.

import { NodeError } from './node-api.ts';

const REOPEN = 'Copy your changes, then open this dialog again.';

/** `what` completes "Another client has …", as in `changed this key`. */
export function unseenChangeError(what: string, fix = REOPEN): NodeError {
  const message = `Another client has ${what} since it was loaded, so nothing was saved`;
  return new NodeError(412, message, fix);
}
