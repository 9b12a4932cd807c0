// The navigation: the pages that the user may open, the cluster's health, and who is logged in. On
// a narrow screen it is a menu.

import { useState } from 'preact/hooks';
import { isLoggedIn, logOut } from './api/node-api.ts';
import { VERDICTS, verdictOf } from './cluster/advice.ts';
import { mayOpen, PAGES } from './pages.ts';
import type { Cluster, CurrentUser } from './shell/contexts.ts';
import { describeRole } from './shell/roles.ts';
import { icon, logo } from './ui/icons.ts';
import { a, b, button, type Child, div, p, small, span, tag } from './ui/tags.ts';
import { confirmDiscard } from './ui/unsaved-changes.ts';

interface SidebarProps {
  readonly user: CurrentUser;
  readonly cluster: Cluster | undefined;
  readonly path: string | undefined;
  readonly onLogIn: () => void;
}

export function Sidebar({ user, cluster, path, onLogIn }: SidebarProps): Child {
  const [isOpen, setOpen] = useState(false);
  const groups = Map.groupBy(
    PAGES.filter((each) => mayOpen(user, each)),
    ({ group }) => group,
  );
  const links = Array.from(groups, ([group, pages]) =>
    div(
      { key: group, role: 'group', 'aria-label': group },
      p({ 'aria-hidden': true }, group),
      pages.map((each) => {
        const current = each.path === path ? 'page' : undefined;
        const link = {
          href: `#/${each.path}`,
          'aria-current': current,
          onClick: () => setOpen(false),
        } as const;
        return a(link, icon(each.icon), each.title);
      }),
    ),
  );
  const verdict = cluster && verdictOf(cluster);
  const leave = () => {
    if (!confirmDiscard()) return;
    logOut();
    location.reload();
  };
  return tag('header')(
    { class: isOpen ? 'sidebar open' : 'sidebar' },
    div(
      { class: 'brand' },
      a({ href: '#/' }, logo(), b('Kvorum')),
      span(
        { class: 'cluster-name' },
        verdict &&
          span({ class: `light ${verdict}`, role: 'img', 'aria-label': VERDICTS[verdict] }),
        span(cluster?.name ?? user.clusterName),
      ),
      button(
        {
          type: 'button',
          'aria-label': 'Menu',
          'aria-expanded': isOpen,
          onClick: () => setOpen(!isOpen),
        },
        icon(isOpen ? 'close' : 'menu'),
      ),
    ),
    tag('nav')({ 'aria-label': 'Pages' }, links),
    div(
      { class: 'account' },
      div(
        b(user.user),
        small(`${describeRole(user)} · via ${cluster?.status.self.name ?? user.node}`),
      ),
      button(
        { type: 'button', onClick: isLoggedIn() ? leave : onLogIn },
        isLoggedIn() ? 'Log out' : 'Log in',
      ),
    ),
  );
}
