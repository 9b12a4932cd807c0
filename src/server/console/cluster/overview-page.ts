// The first page: whether the cluster is healthy and what to do if not, how much data it holds, how
// fast it is, and what happened lately.

import { type Cluster, useCluster } from '../shell/contexts.ts';
import { formatDuration, formatList } from '../text/formatting.ts';
import { card, page, renderMissing } from '../ui/components.ts';
import { icon } from '../ui/icons.ts';
import { a, b, type Child, div, h2, li, p, section, span, ul, use } from '../ui/tags.ts';
import { autoscalingCard, largeCommandsCard, transactionsCard } from './activity-cards.ts';
import { areAllKeysCounted, collectAdvice, isDown, VERDICTS, verdictOf } from './advice.ts';
import { dataCenterCard } from './data-center-card.ts';
import { RecentEvents } from './events-page.ts';
import { headlineTiles, seriesOf, trafficCharts, useHistory } from './history-charts.ts';
import { formatClusterSize } from './machines.ts';
import { nodeTable } from './nodes-page.ts';

export function OverviewPage(): Child {
  const cluster = useCluster();
  const { history, recent, rangeButtons } = useHistory();
  const reports = cluster.nodes.flatMap(({ report }) => report ?? []);
  const releases = [...new Set(reports.map(({ release }) => release))];
  const uptimeMs = Math.max(0, ...reports.map((report) => report.uptimeMs));
  const about = [
    `Cluster ${cluster.name}`,
    formatClusterSize(cluster.members),
    ...(reports.length === 0
      ? []
      : [`Kvorum ${formatList(releases)}`, `up ${formatDuration(uptimeMs, 2)}`]),
  ];
  // The verdict already names the nodes that are down.
  const missing = recent?.missing.filter(({ why }) => why !== 'down') ?? [];
  return page(
    { title: 'Overview', note: about.join(' · '), actions: rangeButtons },
    !cluster.isStale && renderVerdict(cluster),
    renderMissing({ missing }),
    dataCenterCard(cluster.status),
    largeCommandsCard(cluster),
    transactionsCard(cluster),
    headlineTiles(reports, seriesOf(recent), areAllKeysCounted(cluster) ? 'cluster' : 'part'),
    autoscalingCard(cluster.status),
    div({ class: 'grid' }, trafficCharts(history)),
    div(
      { class: 'grid uneven' },
      card(
        { title: 'Nodes', actions: a({ href: '#/nodes' }, 'All details') },
        nodeTable(cluster, recent),
      ),
      use(RecentEvents, {}),
    ),
  );
}

function renderVerdict(cluster: Cluster): Child {
  const { members, status } = cluster;
  const verdict = verdictOf(cluster);
  const advice = collectAdvice(status);
  const up = members.filter((member) => !isDown(member)).length;
  const keys = `${verdict === 'bad' ? 'Not every' : 'Every'} key can be read and written.`;
  const nodes =
    members.length === 1 ? 'The node is up.' : `${up} of ${members.length} nodes are up.`;
  const ownView = `${status.self.name} reaches ${up} of ${members.length} nodes, including itself.`;
  return section(
    { class: `verdict ${verdict}` },
    p(
      { role: 'status' },
      icon(verdict === 'ok' ? 'ok' : 'warning'),
      b(VERDICTS[verdict]),
      span(status.isInMinority ? ownView : `${keys} ${nodes}`),
    ),
    advice.length > 0 &&
      div(
        { class: 'advice' },
        h2('What to do'),
        // The items have no keys, so that a text selection survives updates of the times in it.
        ul(advice.map(({ level, what, remedy }) => li({ class: level }, b(what), span(remedy)))),
      ),
  );
}
