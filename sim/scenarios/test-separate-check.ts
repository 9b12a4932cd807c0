// Lets a test delay the check of a write apart from its entry (src/log/raft/offer.ts).

import { OFFERED_RECORDS_MAX } from '../../src/log/leader/execution/batch.ts';

/** Returns a script that runs a command on one key, and reads too many other keys for an offer. */
export function withSeparateCheck(command: string): string {
  const words = command.split(' ');
  const key = words[1] as string;
  const tag = key.includes('{') ? key : `{${key}}`;
  const others = Array.from({ length: OFFERED_RECORDS_MAX }, (_, index) => `${tag}${index}`);
  const call = `redis.call(${words.map((word) => `'${word}'`).join()})`;
  return `EVAL redis.call('EXISTS',unpack(ARGV));return(${call}) 1 ${key} ${others.join(' ')}`;
}
