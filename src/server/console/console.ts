// The web console, a page that every node serves. It uses only the public HTTP API of that node,
// which gathers what the other nodes know. If the node fails, the page continues through another.
//
//   api/      requests; ../api/ has their types               shell/    navigation, login, pages
//   text/     parsing and formatting, without the DOM         cluster/  health, charts, the ring
//   ui/       components, dialogs, hooks                      keys/     the key browser and editors
//   styles/   CSS                                             tools/    the remaining pages

import { h, render } from 'preact';
import {
  useEffect,
  useErrorBoundary,
  useLayoutEffect,
  useMemo,
  useRef,
  useState,
} from 'preact/hooks';
import type { NodesResponse } from '../api/reports.ts';
import type { SessionResponse } from '../api/session.ts';
import type { StatusResponse } from '../api/status.ts';
import { isLoggedIn, isRefused, NodeError, requestJson, setFallbacks } from './api/node-api.ts';
import { setFirstKeyspace } from './api/redis.ts';
import { verdictOf } from './cluster/advice.ts';
import { minorityNotice } from './cluster/minority-notice.ts';
import { mayOpen, PAGES, type PageEntry } from './pages.ts';
import { parseRoute } from './shell/addresses.ts';
import { type Cluster, ClusterContext, type CurrentUser, UserContext } from './shell/contexts.ts';
import { Login } from './shell/login.ts';
import { Sidebar } from './sidebar.ts';
import { compareNames, formatDuration } from './text/formatting.ts';
import { empty, notice, renderError } from './ui/components.ts';
import { closeDialog, Overlays } from './ui/dialog.ts';
import { useLoaded, useReport } from './ui/hooks.ts';
import { b, button, type Child, div, p, tag, use } from './ui/tags.ts';
import { confirmDiscard } from './ui/unsaved-changes.ts';

const STATUS_MS = 1_500;
const NODES_MS = 5_000;
const SESSION_MS = 10_000;
/** A healthy node responds within this time; otherwise another node is tried. */
const STATUS_TIMEOUT_MS = 2_500;
/** Age at which the status counts as stale. A single failed poll is not reported. */
const STALE_MS = 4_000;
const DEFAULT_CLUSTER_NAME = 'kvorum';

function Console(): Child {
  const [wantsLogin, setWantsLogin] = useState(false);
  const session = useReport<SessionResponse>('/v1/session', SESSION_MS);
  const { data, error, reload } = session;
  const user = useMemo((): CurrentUser | undefined => {
    if (data === undefined) return undefined;
    setFirstKeyspace(data.keyspaces.find(({ number }) => number === 0)?.name);
    const commands = new Set(data.commands);
    return { ...data, may: (command) => commands.has(command), reload };
  }, [JSON.stringify(data)]);
  if (wantsLogin || isRefused(error)) {
    return use(Login, {
      error: isLoggedIn() ? error : undefined,
      isBusy: session.isLoading,
      // Starting afresh leaves nothing of the previous user on the page.
      onAttempt: user === undefined ? reload : () => location.reload(),
      onCancel: wantsLogin ? () => setWantsLogin(false) : undefined,
    });
  }
  if (user === undefined)
    return tag('main')({ class: 'login' }, renderError(error) ?? p('Loading…'));
  const onLogIn = () => setWantsLogin(confirmDiscard());
  const frame = use(Frame, { user, sessionError: error, onLogIn });
  return h(UserContext.Provider, { value: user }, frame) as Child;
}

function useRoute(): readonly string[] {
  const [route, setRoute] = useState(parseRoute(location.hash));
  // An ordinary effect runs after the first paint, and would miss a click before that.
  useLayoutEffect(() => {
    const follow = ({ oldURL }: HashChangeEvent) => {
      // A change of the address cannot be cancelled, only undone.
      if (confirmDiscard()) closeDialog();
      else history.pushState(null, '', oldURL);
      setRoute(parseRoute(location.hash));
    };
    addEventListener('hashchange', follow);
    return () => removeEventListener('hashchange', follow);
  }, []);
  useEffect(() => scrollTo(0, 0), [route.join('/')]);
  return route;
}

/** Polls the state of the cluster, if the user may see it. */
function useClusterState(user: CurrentUser) {
  const mayInfo = user.may('info');
  const loadStatus = async () => {
    if (!mayInfo) return undefined;
    const status = await requestJson<StatusResponse>('/v1/status', {
      timeoutMs: STATUS_TIMEOUT_MS,
    });
    return { status, atMs: performance.now() };
  };
  const { data, error } = useLoaded(loadStatus, [mayInfo], STATUS_MS);
  const reports = useReport<NodesResponse>(mayInfo ? '/v1/nodes' : undefined, NODES_MS);
  useEffect(() => (isRefused(error) ? user.reload() : undefined), [error]);
  if (data === undefined) return { cluster: undefined, error, ageMs: 0 };
  const { status } = data;
  const nodes = reports.data?.nodes ?? [];
  const members = status.members
    .filter(({ state }) => state !== 'gone' && state !== 'lost')
    .sort((x, y) => compareNames(x.name, y.name));
  setFallbacks(members);
  // A node that has joined knows the name of the cluster only if it was given the setting.
  const names = [user.clusterName, ...nodes.flatMap(({ report }) => report?.clusterName ?? [])];
  const name = names.find((each) => each !== DEFAULT_CLUSTER_NAME) ?? DEFAULT_CLUSTER_NAME;
  const ageMs = performance.now() - data.atMs;
  const isStale = error !== undefined && ageMs > STALE_MS;
  const cluster: Cluster = { name, status, members, nodes, isStale };
  return { cluster, error: isStale ? error : undefined, ageMs };
}

interface FrameProps {
  readonly user: CurrentUser;
  readonly sessionError: unknown;
  readonly onLogIn: () => void;
}

function Frame({ user, sessionError, onLogIn }: FrameProps): Child {
  const route = useRoute();
  const { cluster, error, ageMs } = useClusterState(user);
  const main = useRef<HTMLElement>(null);
  const [path = ''] = route;
  const entry = PAGES.find((each) => (path === '' ? mayOpen(user, each) : each.path === path));
  const isWaiting = entry?.right === 'info' && user.may('info') && cluster === undefined;
  // The element stays the same between polls, so that only the users of the status render again.
  const content = useMemo(() => {
    return isWaiting ? null : use(Page, { entry, user, route: route.slice(1), key: path });
  }, [route, user, isWaiting]);
  const alarm = cluster !== undefined && verdictOf(cluster) !== 'ok' ? '⚠ ' : '';
  const titles = [entry?.title ?? 'Console', cluster?.name ?? user.clusterName, 'Kvorum'];
  document.title = alarm + titles.join(' · ');
  const outage = user.may('info') ? error : sessionError;
  const frame = div(
    { class: 'frame' },
    button(
      { type: 'button', class: 'skip', onClick: () => main.current?.focus() },
      'Skip to content',
    ),
    use(Sidebar, { user, cluster, path: entry?.path, onLogIn }),
    tag('main')(
      { ref: main, tabIndex: -1 },
      outage !== undefined && renderOutage(outage, ageMs),
      cluster?.status.isInMinority && !cluster.isStale && minorityNotice(cluster),
      content,
    ),
    use(Overlays, {}),
  );
  return h(ClusterContext.Provider, { value: cluster }, frame) as Child;
}

function renderOutage(error: unknown, ageMs: number): Child {
  const isSilence = error instanceof NodeError && error.status === 0;
  const title = isSilence ? 'No node is responding.' : 'The nodes are not reporting their status.';
  const age = ageMs > 0 && ` The data on this page is ${formatDuration(ageMs)} old.`;
  const cause = p(error instanceof Error ? error.message : String(error));
  return div({ class: 'outage' }, notice('bad', b(title), age, cause));
}

interface PageProps {
  readonly entry: PageEntry | undefined;
  readonly user: CurrentUser;
  readonly route: readonly string[];
}

/** An error boundary, so that a failure on one page leaves the other pages usable. */
function Page({ entry, user, route }: PageProps): Child {
  const [error, reset] = useErrorBoundary();
  useEffect(() => (error === undefined ? undefined : reset()), [route.join('/')]);
  if (error !== undefined) return div({ class: 'page' }, renderError(error));
  if (entry === undefined) return empty('search', 'There is no such page');
  if (mayOpen(user, entry)) return use(entry.component, { route });
  return empty(
    'user',
    'This page is not available',
    entry.right === 'dev' && user.isAdmin
      ? 'Only a cluster of kvorum dev can inject faults.'
      : `The user ${user.user} does not have the permission for it.`,
  );
}

render(h(Console, {}), document.body);
