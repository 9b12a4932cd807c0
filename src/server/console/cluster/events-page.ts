// The recent events of all nodes, as a page and as a card for other pages.

import { useState } from 'preact/hooks';
import type { ClusterEvent, EventsResponse } from '../../api/reports.ts';
import { capitalize, compareNames, formatDateTime } from '../text/formatting.ts';
import {
  card,
  empty,
  page,
  pill,
  renderAgo,
  renderMissing,
  renderText,
  segmented,
  whenLoaded,
} from '../ui/components.ts';
import { useReport } from '../ui/hooks.ts';
import { table } from '../ui/table.ts';
import { a, type Child, li, section, span, ul } from '../ui/tags.ts';

const POLL_MS = 5_000;
const RECENT_EVENTS = 6;
const TONES = { info: 'neutral', warning: 'warning', error: 'bad' } as const;

function useEvents() {
  return useReport<EventsResponse>('/v1/events', POLL_MS);
}

/** Shows the latest events, or only those that `node` reported or that name it. */
export function RecentEvents({ node }: { readonly node?: string }): Child {
  const concerns = ({ nodes, text }: ClusterEvent) => {
    return node === undefined || nodes.includes(node) || text.split(/[ ,]/).includes(node);
  };
  const item = ({ level, text, atMs }: ClusterEvent) => {
    const light = span({ class: `light ${TONES[level]}`, role: 'img', 'aria-label': level });
    return li(light, span(renderText(text)), renderAgo(atMs));
  };
  return card(
    { title: 'Recent events', actions: a({ href: '#/events' }, 'All events') },
    whenLoaded(useEvents(), ({ events }) => {
      const shown = events.filter(concerns).slice(0, RECENT_EVENTS);
      return shown.length === 0
        ? empty('events', 'No events')
        : ul({ class: 'events' }, shown.map(item));
    }),
  );
}

export function EventsPage(): Child {
  const [filter, setFilter] = useState<'all' | 'problems'>('all');
  return page(
    {
      title: 'Events',
      note: 'Each node remembers its latest events until it restarts. Its log has the details.',
      actions: segmented(
        'Events shown',
        { all: 'All', problems: 'Warnings and errors' },
        filter,
        setFilter,
      ),
    },
    whenLoaded(useEvents(), (report) => {
      const events = report.events.filter(({ level }) => filter === 'all' || level !== 'info');
      return [
        renderMissing(report),
        section(
          { class: 'card' },
          events.length === 0 ? empty('events', 'No events') : eventTable(events),
        ),
      ];
    }),
  );
}

function eventTable(events: readonly ClusterEvent[]): Child {
  return table(events, [
    { title: 'When', cell: ({ atMs }) => renderAgo(atMs) },
    { title: 'Level', cell: ({ level }) => pill(capitalize(level), TONES[level]) },
    { title: 'Event', kind: 'text', cell: ({ text }) => renderText(text) },
    {
      title: 'Reported by',
      from: 'medium',
      cell: ({ nodes }) =>
        nodes.length > 3 ? `${nodes.length} nodes` : nodes.toSorted(compareNames).join(', '),
    },
    { title: 'Time', from: 'wide', cell: ({ atMs }) => formatDateTime(atMs) },
  ]);
}
