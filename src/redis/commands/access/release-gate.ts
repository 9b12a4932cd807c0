// Refuses a command whose data an earlier release could not read, until all members of the cluster
// have been upgraded (base/release.ts). The command's row names the release in the trait `release`.
// The check runs where a command first appears: on the client's node, or in a script.

import { formatRelease } from '../../../base/release.ts';
import type { Call } from '../call.ts';
import { replyOf } from '../replies/error-replies.ts';
import type { Reply } from '../replies/reply.ts';

/** Returns the error if a member lacks the release. */
export function checkRelease({ command, environment }: Call): Reply | undefined {
  const { release } = command.traits;
  if (release === undefined || environment.node.servers.hasRelease(release)) return undefined;
  const name = command.name.replace('|', ' ').toUpperCase();
  const why = `this ${name} needs release ${formatRelease(release)} on all nodes`;
  return replyOf('NOT_UPGRADED', `${why} (Nothing was done. Finish the upgrade.)`);
}
