// The state that all pages share: who is logged in, and the latest state of the cluster.

import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import type { NodeEntry } from '../../api/reports.ts';
import type { SessionResponse } from '../../api/session.ts';
import type { Member, StatusResponse } from '../../api/status.ts';

export interface CurrentUser extends SessionResponse {
  /** Whether the user may run the command, such as `client|list`, at least on some keys. */
  readonly may: (command: string) => boolean;
  /** Loads the session again, after a change of users or keyspaces. */
  readonly reload: () => void;
}

export interface Cluster {
  readonly name: string;
  readonly status: StatusResponse;
  /** The current members, in the order of their names. */
  readonly members: readonly Member[];
  /** The reports of the members; empty until they have arrived. */
  readonly nodes: readonly NodeEntry[];
  /** Whether no node responds, so that the health is unknown. */
  readonly isStale: boolean;
}

export const UserContext = createContext<CurrentUser | undefined>(undefined);
/** Undefined for a user without the right to INFO. */
export const ClusterContext = createContext<Cluster | undefined>(undefined);

export function useUser(): CurrentUser {
  return useContext(UserContext) as CurrentUser;
}

/** For the pages that require the right to INFO. They are shown only once the status is known. */
export function useCluster(): Cluster {
  return useContext(ClusterContext) as Cluster;
}
