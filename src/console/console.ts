// The web console, a page that every node serves. It uses the public HTTP API, polls the status
// every second, and fails over to another node when its own node is down.
//
//   #/             health and recommended actions       overview-page.ts
//   #/data/…       keys and values                      data-page.ts, key-page.ts
//   #/traffic      traffic of the last hour             traffic-page.ts
//   #/ring         joining and leaving members          ring-page.ts
//   #/copies       health of the data                   copies-page.ts
//   #/connect      snippets for clients                 connect-page.ts

import { type ComponentChild, h, render } from 'preact';
import { useEffect, useErrorBoundary, useRef, useState } from 'preact/hooks';
import { renderError } from './components.ts';
import { ConnectPage } from './connect-page.ts';
import { CopiesPage } from './copies-page.ts';
import { DataPage } from './data-page.ts';
import { formatDuration } from './formatting.ts';
import {
  currentOrigin,
  fetchStatus,
  isBlockedByBrowser,
  isLoggedIn,
  logIn,
  logOut,
  NodeError,
  type Status,
} from './node-api.ts';
import { OverviewPage, verdictOf } from './overview-page.ts';
import { RingPage } from './ring-page.ts';
import { TrafficPage } from './traffic-page.ts';

const POLL_MS = 1_000;
/** Age at which the status counts as stale. A single failed poll is not reported. */
const STALE_MS = 4_000;
const PAGES = [
  ['', 'Overview'],
  ['data', 'Data'],
  ['traffic', 'Traffic'],
  ['ring', 'Ring'],
  ['copies', 'Copies'],
  ['connect', 'Connect'],
] as const;

const LIGHTS = { ok: 'healthy', warning: 'a problem', bad: 'requests are refused' };

function parseRoute(hash: string): readonly string[] {
  return hash
    .replace(/^#\/?/, '')
    .split('/')
    .map((part) => {
      try {
        return decodeURIComponent(part);
      } catch {
        return part; // A malformed escape in a hand-typed URL is left undecoded.
      }
    });
}

/** The latest status, and when it was received, by performance.now(). */
interface ReceivedStatus {
  readonly status: Status;
  readonly atMs: number;
}

function Console(): ComponentChild {
  const [received, setReceived] = useState<ReceivedStatus>();
  const [error, setError] = useState<unknown>();
  const [route, setRoute] = useState(parseRoute(location.hash));
  const [round, setRound] = useState(0);
  const mustReload = useRef(false);
  useEffect(() => {
    const handleHashChange = ({ oldURL }: HashChangeEvent) => {
      const next = parseRoute(location.hash);
      const [before] = parseRoute(new URL(oldURL).hash);
      if (mustReload.current && next[0] !== before) location.reload();
      else setRoute(next);
    };
    addEventListener('hashchange', handleHashChange);
    return () => removeEventListener('hashchange', handleHashChange);
  }, []);
  useEffect(() => {
    let timer = 0;
    let isUnmounted = false;
    const next = async () => {
      const result = await fetchStatus().catch((cause: unknown) => cause);
      if (isUnmounted) return;
      const isError = result instanceof Error;
      setError(isError ? result : undefined);
      if (!isError) setReceived({ status: result as Status, atMs: performance.now() });
      // Polling stops after a rejected login, because each retry would be another failed login.
      if (!isRefused(result)) timer = setTimeout(next, POLL_MS);
    };
    next();
    return () => {
      isUnmounted = true;
      clearTimeout(timer);
    };
  }, [round]);
  if (isRefused(error)) return h(Login, { error, again: () => setRound(round + 1) });
  const status = received?.status;
  // The browser allows requests to newly joined nodes only after the page is reloaded.
  mustReload.current =
    error === undefined &&
    currentOrigin() === location.origin &&
    status?.members.some((member) => member.isAlive && isBlockedByBrowser(member)) === true;
  if (received === undefined || status === undefined) {
    return h(
      'main',
      { class: 'page' },
      error === undefined ? h('p', null, 'Loading …') : renderError(error),
    );
  }
  const [page = '', ...rest] = route;
  const ageMs = performance.now() - received.atMs;
  const isOld = error !== undefined && ageMs > STALE_MS;
  const verdict = isOld ? 'bad' : verdictOf(status);
  document.title = `${verdict === 'ok' ? '' : '⚠ '}Kvorum ${status.self.name}`;
  return h(
    'div',
    { class: 'frame' },
    navigation(status, page, verdict),
    h(
      'main',
      null,
      isOld && renderOutage(error, ageMs),
      h(Page, { address: route.join('/') }, renderPage(page, rest, status, isOld)),
    ),
  );
}

function isRefused(error: unknown): error is NodeError {
  return error instanceof NodeError && (error.status === 401 || error.status === 403);
}

function renderOutage(error: unknown, silentMs: number): ComponentChild {
  const isSilence = error instanceof NodeError && error.status === 0;
  return h(
    'div',
    { class: 'page' },
    h(
      'section',
      { class: 'verdict bad', role: 'alert' },
      h(
        'h1',
        null,
        isSilence ? 'No node is responding' : 'The nodes are not reporting their status',
      ),
      renderError(error),
      h('p', null, `The data on this page is ${formatDuration(silentMs)} old.`),
    ),
  );
}

/**
 * An error boundary, so that a failure on one page, such as from a mistyped URL, leaves the other
 * pages usable.
 */
function Page({
  address,
  children,
}: {
  readonly address: string;
  readonly children?: ComponentChild;
}): ComponentChild {
  const [error, reset] = useErrorBoundary();
  useEffect(() => {
    if (error !== undefined) reset();
  }, [address]);
  return error === undefined ? children : h('div', { class: 'page' }, renderError(error));
}

function renderPage(
  page: string,
  route: readonly string[],
  status: Status,
  isOld: boolean,
): ComponentChild {
  if (page === 'data') return h(DataPage, { route });
  if (page === 'traffic') return h(TrafficPage, { status });
  if (page === 'ring') return h(RingPage, { status });
  if (page === 'copies') return h(CopiesPage, { status });
  if (page === 'connect') return h(ConnectPage, { status });
  return h(OverviewPage, { status, isOld });
}

function navigation(
  status: Status,
  current: string,
  verdict: ReturnType<typeof verdictOf>,
): ComponentChild {
  const leave = () => {
    logOut();
    location.reload();
  };
  const isElsewhere = currentOrigin() !== location.origin;
  return h(
    'header',
    null,
    h(
      'a',
      { class: 'name', href: '#/' },
      h('span', { class: `light ${verdict}`, role: 'img', 'aria-label': LIGHTS[verdict] }),
      'Kvorum',
    ),
    h(
      'nav',
      { 'aria-label': 'Pages' },
      PAGES.map(([page, title]) =>
        h(
          'a',
          { key: page, href: `#/${page}`, 'aria-current': page === current ? 'page' : undefined },
          title,
        ),
      ),
    ),
    h(
      'div',
      { class: 'self' },
      h('small', { class: isElsewhere ? 'elsewhere' : '' }, `as seen by ${status.self.name}`),
      isLoggedIn() && h('button', { type: 'button', onClick: leave }, 'Log out'),
    ),
  );
}

function Login({
  error,
  again,
}: {
  readonly error: NodeError;
  readonly again: () => void;
}): ComponentChild {
  // Each response creates a new error object, so comparing them shows whether an attempt is
  // pending.
  const [tried, setTried] = useState<NodeError>();
  const submit = (event: Event) => {
    event.preventDefault();
    setTried(error);
    const form = new FormData(event.currentTarget as HTMLFormElement);
    logIn(String(form.get('user')), String(form.get('password')));
    again();
  };
  return h(
    'main',
    { class: 'login' },
    h(
      'form',
      { class: 'panel', onSubmit: submit },
      h('h1', null, 'Kvorum'),
      h(
        'label',
        null,
        'User',
        h('input', { name: 'user', defaultValue: 'default', autocomplete: 'username' }),
      ),
      h(
        'label',
        null,
        'Password',
        h('input', { name: 'password', type: 'password', autocomplete: 'current-password' }),
      ),
      h('button', { class: 'main', disabled: tried === error }, 'Log in'),
      isLoggedIn() && renderError(error),
    ),
  );
}

render(h(Console, {}), document.body);
