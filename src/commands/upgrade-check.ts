// Rejects the commands that need all nodes to run this release. While a cluster is upgraded, the
// leader of a key may be a node of release 13e39e46, which can neither execute a later command nor
// read what such a command has stored.
//
// The row of such a command has `needsUpgrade`. A handler that recognizes a new format only while
// it runs returns NOT_UPGRADED itself, unless `environment.node.isUpgraded`.
//
// A change of the members records in the topology that all nodes are upgraded, because a new member
// has not exchanged frames with all others yet.
//
// HTTL and the other commands that only read expiries always go to the leader, because a node may
// not know yet that the upgrade is finished. A leader of release 13e39e46 refuses them itself, and
// only that refusal tells an export that a hash has no expiries.

import type { Call } from './call.ts';
import { replyOf } from './replies/error-replies.ts';
import type { Reply } from './replies/reply.ts';

export const NOT_UPGRADED = replyOf(
  'NOT_UPGRADED',
  'this command or option needs all nodes to be upgraded, but a node runs an earlier release or ' +
    'has never been reached (Nothing was done. Finish the upgrade, and start all nodes.)',
);

/** Returns the error for a call that some member could not execute, and otherwise undefined. */
export function checkUpgraded({ args, command, environment }: Call): Reply | undefined {
  const { needsUpgrade } = command;
  if (needsUpgrade === undefined || (needsUpgrade !== true && !needsUpgrade(args)))
    return undefined;
  return environment.node.isUpgraded ? undefined : NOT_UPGRADED;
}
