// `kvorum dev` runs a cluster of real nodes on this machine for trying things out.
//
// Each node is a process with a real disk and real sockets. Nodes that have data start
// first; then nodes join or leave until their number matches --nodes.

import type { Command } from 'commander';
import { badOption } from '../../../base/errors.ts';
import { didYouMean } from '../../config/config-errors.ts';
import { parseMemory } from '../../config/node-config.ts';
import { type Column, printNote, printOutput, styled, textTable } from '../terminal/output.ts';
import { runAsDirectoryOwner } from '../terminal/run-as-owner.ts';
import { adaptCommands } from '../terminal/suggested-commands.ts';
import { startControlServer } from './control-server.ts';
import { readDevAccess } from './dev-access.ts';
import { performRequest } from './dev-actions.ts';
import type { DevCluster } from './dev-cluster.ts';
import {
  checkClusterId,
  type FoundNodes,
  findNodes,
  updateAddresses,
  withDeletedNodes,
} from './dev-data.ts';
import { formatNodeCounts, parseNodeCounts, sumNodeCounts } from './dev-data-centers.ts';
import { claimDevDirectory } from './dev-directory.ts';
import {
  checkPorts,
  type DevLayoutOptions,
  type DevNode,
  devLayout,
  makeDirectories,
  NODES_MAX,
  numberOfNode,
} from './dev-layout.ts';
import { parseDelayMs, readDelayMs } from './dev-request.ts';
import { addFaultCommands } from './fault-commands.ts';
import { ForegroundCluster } from './foreground-cluster.ts';
import { checkSettings, type DevOptions, memoryPerNode } from './node-flags.ts';

const HELP = `
Examples:
  $ kvorum dev
  Node  Redis protocol  HTTP                   Process  Data
  n1    127.0.0.1:7001  http://127.0.0.1:8001  4711     .kvorum/dev/n1
  n2    127.0.0.1:7002  http://127.0.0.1:8002  4712     .kvorum/dev/n2
  n3    127.0.0.1:7003  http://127.0.0.1:8003  4713     .kvorum/dev/n3

  Console:  http://127.0.0.1:8001/
  …
  ready

  $ kvorum dev --nodes 5             two more join, or as many leave; the data stays
  $ kvorum dev --scale 3..6          nodes come and go with the traffic
  $ kvorum dev --port 7101 --data /tmp/another
  $ kvorum dev --fresh               erase the data of the previous run
  $ kvorum dev --dcs east=3,west=3 --delay 40 --data .kvorum/two-places \\
      --config "$(kvorum docs --path two-places.toml)"

Ctrl-C stops all nodes; their data stays in --data for the next time.

Faults, from another terminal or on the console's page "Faults":
  $ kvorum dev partition n1,n2 n3    returns when the nodes have noticed
  $ kvorum dev delay n2 50           milliseconds in each direction
  $ kvorum dev isolate west          a data center can stand in place of a node
  $ kvorum dev heal
  $ kvorum dev lose west             its nodes end, and their data is erased
  $ kvorum dev add-node west --count 3
  $ kvorum dev kill n1 --data /tmp/another

Next: kvorum put greeting hello, then kvorum get greeting --url redis://127.0.0.1:7003`;

interface DevFlags extends Omit<DevLayoutOptions, 'nodes'> {
  readonly nodes?: string;
  readonly delay?: string;
  readonly memory?: string;
  readonly maxmemory?: string;
  readonly maxmemoryPolicy?: string;
  readonly maxmemorySamples?: string;
  readonly config?: string;
  readonly scale?: string;
  readonly fresh?: boolean;
  readonly verbose?: boolean;
  readonly json?: boolean;
}

interface RunningNode extends DevNode {
  /** The node's process id; undefined if the process could not be started. */
  readonly pid: number | undefined;
}

const COLUMNS: readonly Column<RunningNode>[] = [
  { title: 'Node', text: ({ name, dataCenter }) => [name, dataCenter].join(' ').trimEnd() },
  { title: 'Redis protocol', text: ({ clientAddress }) => clientAddress },
  { title: 'HTTP', text: ({ httpAddress }) => `http://${httpAddress}` },
  { title: 'Process', text: ({ pid }) => `${pid ?? '–'}` },
  { title: 'Data', text: ({ directory }) => directory },
];

export function defineDev(command: Command): void {
  command
    .option('--nodes <number>', 'number of nodes (default: 3, or as many as have data)')
    .option('--port <number>', 'Redis port of the first node', '7001')
    .option('--http <number>', 'HTTP port of the first node (Redis port + 1000)')
    .option('--peer <number>', 'peer port of the first node (Redis port + 2000)')
    .option('--data <directory>', 'where the nodes keep their data', '.kvorum/dev')
    .option('--dcs <names>', 'data centers: east=3,west=3, or east,west to divide --nodes')
    .option('--delay <ms>', 'delay between the data centers in each direction (0)')
    .option('--config <file>', 'TOML file with keyspaces, the same for all nodes')
    .option(
      '--memory <size>',
      'memory of each node (default: an eighth of the available memory, up to 1gb)',
    )
    .option('--maxmemory <size>', 'size limit of the keys, in the whole cluster (none)')
    .option('--maxmemory-policy <policy>', 'which keys are evicted at that limit (noeviction)')
    .option('--maxmemory-samples <number>', 'keys examined for each evicted key (5)')
    .option('--scale <range>', 'let the number of nodes follow the traffic: 3..6')
    .option('--fresh', 'erase the existing data first, unless it is in use')
    .option('--verbose', 'show everything that the nodes log')
    .option('--json', 'print the addresses and "ready" as JSON lines')
    .addHelpText('after', HELP)
    .action(runDev);
  addFaultCommands(command);
  // This is set last, because subcommands would inherit it.
  command.allowExcessArguments();
}

async function runDev(flags: DevFlags, { args: [word], commands }: Command): Promise<void> {
  if (word !== undefined) {
    const names = commands.map((each) => each.name());
    throw badOption(`kvorum dev has no command "${word}"`, didYouMean(word, names));
  }
  const { data, fresh, memory, nodes } = flags;
  const layoutFor = (count: number) => devLayout({ ...flags, nodes: String(count) });
  const initialCount = readInitialCount(flags);
  const { portFlags, nodes: planned } = devLayout({ ...flags, nodes: initialCount });
  const distanceMs = parseDelayMs(readDelayMs(flags.delay) ?? 0);
  if (memory !== undefined) parseMemory({ value: memory, from: '--memory' });
  const access = await readDevAccess(flags.config, process.env);
  runAsDirectoryOwner({
    directory: data,
    isOwnEntry: (name) => /^n\d+$/.test(name),
    inputs: [flags.config, ...Object.values(access.flags)].filter((path) => path !== undefined),
  });
  const optionsWith = (nodeMemory: string | undefined): DevOptions => ({
    password: access.password,
    flags: {
      ...access.flags,
      ...portFlags,
      memory: nodeMemory,
      config: flags.config,
      scale: flags.scale,
      maxmemory: flags.maxmemory,
      'maxmemory-policy': flags.maxmemoryPolicy,
      'maxmemory-samples': flags.maxmemorySamples,
    },
  });
  const clusterIdOf = async (listed: readonly DevNode[]) => {
    const config = await checkSettings({ ...NONE, nodes: listed }, optionsWith(memory));
    return config.topology.clusterId;
  };
  const existing = fresh ? NONE : await findNodes(data, layoutFor);
  const found = await withDeletedNodes(existing, layoutFor, clusterIdOf);
  const count = Number(nodes ?? (found.nodes.length || initialCount));
  const layout = layoutFor(count);
  const first = found.nodes.length === 0 ? { ...NONE, nodes: layout.nodes } : found;
  const all = listAllNodes(first, layout.nodes);
  const options = optionsWith(memory ?? memoryPerNode(all.length));
  const { topology, processes } = await checkSettings(first, options);
  if (!found.haveTopology) await checkClusterId(found.nodes, topology.clusterId);
  if (distanceMs > 0) checkDistance([...planned, ...all], processes);
  await checkPorts(all);
  const lock = await claimDevDirectory(data, found.nodes);
  makeDirectories(data, first.nodes);
  await updateAddresses(found, layout);
  if (flags.dcs?.includes('=')) noteOtherLayout(all.slice(0, count), planned);
  const control = await startControlServer(data, {
    listConsoles: () => cluster.children.map(({ node }) => node.httpAddress),
    perform: (request) => (processes > 1 ? refuseFaults() : performRequest(cluster, request)),
  });
  const foreground = new ForegroundCluster(layout, first, {
    ...options,
    distanceMs,
    isVerbose: flags.verbose === true,
    controlUrl: control.url,
  });
  const cluster: DevCluster = foreground.cluster;
  const staying = all.slice(0, count);
  const onStarted = () => {
    const running = staying.map((node) => ({ ...node, pid: cluster.childOf(node.name)?.pid }));
    printOutput(flags, { event: 'nodes', nodes: running }, () => textTable(COLUMNS, running));
  };
  const ready = [formatHints(staying), styled(['green', 'bold'], 'ready', process.stdout)];
  const onReady = () => printOutput(flags, { event: 'ready' }, () => ready.join('\n'));
  process.exitCode = await foreground.run(count, { onStarted, onReady });
  control.close();
  lock.release();
}

/** Returns the number of nodes of a new cluster, as the text of a flag. Throws BAD_OPTION. */
function readInitialCount({ nodes, dcs }: DevFlags): string {
  const counts = parseNodeCounts(dcs);
  if (counts === undefined) return nodes ?? DEFAULT_NODE_COUNT;
  const sum = sumNodeCounts(counts);
  if (sum > NODES_MAX) {
    throw badOption(`--dcs has ${sum} nodes`, `Give at most ${NODES_MAX} nodes in total.`);
  }
  if (nodes !== undefined && Number(nodes) !== sum) {
    throw badOption(`--nodes is "${nodes}", but --dcs has ${sum} nodes`, 'Leave out --nodes.');
  }
  return String(sum);
}

function checkDistance(nodes: readonly DevNode[], processes: number): void {
  if (processes > 1) refuseFaults();
  if (nodes.some(({ dataCenter }) => dataCenter !== undefined)) return;
  const why = '--delay applies between data centers, and this cluster has none';
  throw badOption(why, 'Add --dcs east=3,west=3, or delay a running node: kvorum dev delay n1 40');
}

function noteOtherLayout(nodes: readonly DevNode[], planned: readonly DevNode[]): void {
  const actual = formatNodeCounts(nodes);
  if (actual === formatNodeCounts(planned)) return;
  printNote(
    `The existing cluster has ${actual}. --fresh erases it, and starts the nodes of --dcs.`,
  );
}

function refuseFaults(): never {
  const why = 'kvorum dev cannot control nodes that have several processes';
  throw badOption(why, 'Remove "processes" from the --config file.');
}

/** Default number of nodes in a new cluster. */
const DEFAULT_NODE_COUNT = '3';

const NONE: FoundNodes = { nodes: [], haveTopology: false };

/** Returns the initial nodes and the nodes that will join them, ordered by number. */
function listAllNodes({ nodes }: FoundNodes, wanted: readonly DevNode[]): DevNode[] {
  const names = nodes.map(({ name }) => name);
  const free = wanted.filter(({ name }) => !names.includes(name));
  const joining = free.slice(0, Math.max(0, wanted.length - nodes.length));
  return [...nodes, ...joining].sort((a, b) => numberOfNode(a.name) - numberOfNode(b.name));
}

function formatHints([first]: readonly DevNode[]): string {
  const port = first?.clientAddress.split(':')[1];
  return `
Console:  http://${first?.httpAddress}/
Try:      redis-cli -p ${port} set greeting hello
          redis-cli -c -p ${port} get greeting     (-c: goes to the node that owns the key)
          ${adaptCommands('kvorum status')} --url ${first?.clientAddress}
Stop:     Ctrl-C
`;
}
