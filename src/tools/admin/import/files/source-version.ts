// Adapts a logged command to the version of the server that has run it, where Kvorum follows
// Redis 8 and an earlier server has had another effect.

import { LoggedCommand } from './logged-command.ts';

/** From this version on, a key goes with the last child of its document's root. */
const DELETES_EMPTY_DOCUMENTS_SINCE = 8;
const JSON_DELETIONS = new Set(['json.del', 'json.forget']);
const KEEP_EMPTY = Buffer.from('KEEPEMPTY');

/** `redisVersion` is undefined for a server that does not name it, which counts as earlier. */
export function adaptToVersion(command: LoggedCommand, redisVersion: string | undefined) {
  if (!JSON_DELETIONS.has(command.name) || command.words.length !== 3) return command;
  if (Number.parseInt(redisVersion ?? '', 10) >= DELETES_EMPTY_DOCUMENTS_SINCE) return command;
  return new LoggedCommand([...command.words, KEEP_EMPTY]);
}
