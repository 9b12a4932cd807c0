// The reply to a change of users or libraries, which the voters of the cluster decide.

import type { ChangeOutcome } from '../cluster/node/control/members/member-changes.ts';
import { replyOf } from '../redis/commands/replies/error-replies.ts';
import { OK, type Reply } from '../redis/commands/replies/reply.ts';

/** Returns the reply for a change made through consensus. */
export function changeReply(outcome: ChangeOutcome): Reply {
  if (outcome.kind === 'decided') return OK;
  const { needed, voters } = outcome;
  const what = `fewer than ${needed} of ${voters.join(', ')} agreed in time`;
  return replyOf('INDETERMINATE', `${what} (The command is safe to retry.)`);
}
