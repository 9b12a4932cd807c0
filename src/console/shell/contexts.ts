// The state that all pages share: who is logged in, and the latest state of the cluster.

import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import type { Member, NodeEntry, Session, Status } from '../api/reports.ts';

export interface CurrentUser extends Session {
  /** Whether the user may run the command, such as `client|list`, at least on some keys. */
  readonly may: (command: string) => boolean;
  /** Loads the session again, after a change of users or keyspaces. */
  readonly reload: () => void;
}

export interface Cluster {
  readonly name: string;
  readonly status: Status;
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
