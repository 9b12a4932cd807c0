// Changes an element of a collection only if it still has the value that the user saw. Otherwise an
// edit could overwrite another client's write, or hit the wrong element of a list that has shifted.

import { type Command, runAtomically, runCommand, runCommands } from '../api/redis.ts';
import { unseenChangeError } from '../api/unseen-change.ts';
import { itemsOf, type Reply } from '../text/replies.ts';
import { base64Of } from '../text/value-text.ts';

/**
 * The arguments are the expected reply, then each command as its length and its words. The result
 * is a list with the last reply, or 0. An error is returned, because a raised error would also name
 * the script.
 */
const SCRIPT = `local at, reply = 2
while at <= #ARGV do
  local isCheck, length = at == 2, tonumber(ARGV[at])
  reply = redis.pcall(unpack(ARGV, at + 1, at + length))
  if type(reply) == 'table' and reply.err then return reply end
  if isCheck and reply ~= ARGV[1] then return 0 end
  at = at + length + 1
end
return {reply}`;

interface GuardedWrite {
  readonly keyspace: string;
  readonly key: Uint8Array;
  readonly read: Command;
  readonly expected: Uint8Array;
  readonly writes: readonly Command[];
  readonly may: (command: string) => boolean;
}

/** Resolves with the reply to the last of the `writes`. */
export async function writeIfUnchanged(write: GuardedWrite): Promise<Reply> {
  const replies = await (write.may('eval') ? writeInScript(write) : checkThenWrite(write));
  const last = replies.at(-1);
  if (last !== undefined) return last;
  throw unseenChangeError('changed this element', 'Copy your changes, then reload the key.');
}

async function writeInScript({ keyspace, key, read, expected, writes }: GuardedWrite) {
  const words = [read, ...writes].flatMap((command) => [command.length, ...command]);
  return itemsOf(await runCommand(['EVAL', SCRIPT, 1, key, expected, ...words], { keyspace }));
}

/** For users who may not run scripts. A write between the two requests goes unnoticed. */
async function checkThenWrite({ keyspace, read, expected, writes, may }: GuardedWrite) {
  const current = await runCommand(read, { keyspace, isRead: true });
  if (!(current instanceof Uint8Array) || base64Of(current) !== base64Of(expected)) return [];
  return await (may('exec') ? runAtomically : runCommands)(writes, { keyspace });
}
