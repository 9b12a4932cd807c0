// Reads the status of a node for the commands that build on it, and refuses a node that is too old.
// Such a node would leave out the indexes of a restore, and might write during its dry run.

import { KvorumError } from '../../base/errors.ts';
import { formatRelease, OLDEST_RELEASE } from '../../base/release.ts';
import type { StatusPage } from '../../server/http/admin/status-routes.ts';
import { fetchJson, type HttpFlags } from './http-request.ts';

/** Rejects with NOT_UPGRADED, and like fetchJson(). */
export async function fetchStatus(flags: HttpFlags): Promise<StatusPage> {
  const page = await fetchJson<StatusPage>(flags, '/v1/status');
  // The status names no release, but it has this figure from release 0.6.0 on.
  if (page.engine?.droppedBytes !== undefined) return page;
  const why = `the node runs a release before ${formatRelease(OLDEST_RELEASE)}`;
  const fix = 'Use the kvorum program of its release, or upgrade it (docs/operating/upgrade.md).';
  throw new KvorumError('NOT_UPGRADED', `${why}, which this program does not support`, fix);
}
