// The pages of the console, and the rights that they require.

import { EventsPage } from './cluster/events-page.ts';
import { FaultsPage } from './cluster/faults-page.ts';
import { MetricsPage } from './cluster/metrics-page.ts';
import { NodesPage } from './cluster/nodes-page.ts';
import { OverviewPage } from './cluster/overview-page.ts';
import { ReplicationPage } from './cluster/replication-page.ts';
import { RingPage } from './cluster/ring-page.ts';
import { IndexesPage } from './indexes/indexes-page.ts';
import { KeysPage } from './keys/keys-page.ts';
import type { CurrentUser } from './shell/contexts.ts';
import { BackupsPage } from './tools/backups-page.ts';
import { ClientsPage } from './tools/clients-page.ts';
import { CommandLinePage } from './tools/command-line-page.ts';
import { ConnectPage } from './tools/connect-page.ts';
import { ConsumersPage } from './tools/consumers-page.ts';
import { FunctionsPage } from './tools/functions-page.ts';
import { KeyspacesPage } from './tools/keyspaces-page.ts';
import { SlowLogPage } from './tools/slow-log-page.ts';
import { UsersPage } from './tools/users-page.ts';
import type { IconName } from './ui/icons.ts';
import type { Child } from './ui/tags.ts';

export interface PageEntry {
  /** The first part of the page's URL fragment. */
  readonly path: string;
  readonly title: string;
  readonly icon: IconName;
  /** A command that the user must be allowed to run, `admin`, `dev`, `keys`, or `anyone`. */
  readonly right: string;
  /** `route` is the rest of the fragment. */
  readonly component: (props: { readonly route: readonly string[] }) => Child;
}

type Row = [path: string, title: string, icon: IconName, right: string, PageEntry['component']];

const GROUPS: Readonly<Record<string, readonly Row[]>> = {
  Cluster: [
    ['', 'Overview', 'overview', 'info', OverviewPage],
    ['nodes', 'Nodes', 'nodes', 'info', NodesPage],
    ['traffic', 'Metrics', 'metrics', 'info', MetricsPage],
    ['ring', 'Ring', 'ring', 'info', RingPage],
    ['copies', 'Replication', 'copy', 'info', ReplicationPage],
    ['events', 'Events', 'events', 'info', EventsPage],
    ['faults', 'Faults', 'warning', 'dev', FaultsPage],
  ],
  Data: [
    ['data', 'Keys', 'key', 'keys', KeysPage],
    ['cli', 'Command line', 'terminal', 'anyone', CommandLinePage],
    ['keyspaces', 'Keyspaces', 'layers', 'info', KeyspacesPage],
    ['indexes', 'Indexes', 'search', 'ft.info', IndexesPage],
    ['functions', 'Functions', 'code', 'function|list', FunctionsPage],
  ],
  Operations: [
    ['slow-log', 'Slow log', 'clock', 'slowlog|get', SlowLogPage],
    ['clients', 'Clients', 'clients', 'client|list', ClientsPage],
    ['users', 'Users', 'user', 'acl|list', UsersPage],
    ['backups', 'Backups', 'archive', 'admin', BackupsPage],
    ['consumers', 'Change feed', 'reload', 'info', ConsumersPage],
    ['connect', 'Connect', 'plug', 'info', ConnectPage],
  ],
};

export const PAGES = Object.entries(GROUPS).flatMap(([group, rows]) => {
  return rows.map(([path, title, icon, right, component]) => {
    return { group, path, title, icon, right, component };
  });
});

export function mayOpen(user: CurrentUser, { right }: PageEntry): boolean {
  if (right === 'admin') return user.isAdmin;
  if (right === 'dev') return user.devControlUrl !== undefined;
  if (right === 'keys') return user.keyPatterns.length > 0 && user.keyspaces.length > 0;
  return right === 'anyone' || user.may(right);
}
