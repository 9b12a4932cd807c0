// Takes the picture of the console that README.md shows: three nodes under the everyday load. It
// shows the version and real latencies, so take it for each release, on an idle machine. The
// console uses the font Inter if that is installed.

import { fileURLToPath } from 'node:url';
import type { RunningNode } from '../../test/support/cluster-fixture.ts';
import { isAvailable, toolPath } from '../../test/support/tools.ts';
import { LoadFigures } from '../load/load-figures.ts';
import { runOpenLoop } from '../load/open-loop.ts';
import { UsageError } from '../usage-error.ts';
import type { ClusterBenchmark } from './benchmark-run.ts';
import { EVERYDAY_DEFAULTS, prepareWorkload, scheduleOf } from './everyday.ts';

const PICTURE = fileURLToPath(new URL('../../docs/console.png', import.meta.url));
const VIEWPORT = { width: 1440, height: 900 };

export const consolePicture: ClusterBenchmark = {
  name: 'console-picture',
  summary: 'replaces docs/console.png with the console under a light load',
  defaults: { rate: '500', seconds: '90', ...EVERYDAY_DEFAULTS },
  async measure(run) {
    if (!isAvailable('chromium')) {
      throw new UsageError('Chromium was not found. Install it with `bash .ci/install`.');
    }
    // Playwright is large, and must not burden the load generators of the other benchmarks.
    const { Browser } = await import('../../test/support/browser.ts');
    const browser = await Browser.start(toolPath('chromium'));
    try {
      await browser.page.setViewportSize(VIEWPORT);
      const system = await run.startKvorum({ nodes: 3 });
      const figures = new LoadFigures();
      run.activity = 'filling the charts';
      await runOpenLoop(system, await prepareWorkload(run, system), {
        ...scheduleOf(run, run.options.integer('rate')),
        seconds: run.options.positive('seconds'),
        figuresFor: () => figures,
      });
      run.recordProblems(system.name, figures);
      await browser.open((system.servers[0] as RunningNode).httpUrl);
      for (const text of ['Healthy', 'Write p99', 'n3 started']) await browser.waitForText(text);
      await browser.page.screenshot({ path: PICTURE });
    } finally {
      await browser.close();
    }
    return ['Wrote docs/console.png.'];
  },
};
