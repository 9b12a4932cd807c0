// `kvorum init` prepares the files of a secure cluster, and prints the steps that remain.

import { isAbsolute, join, resolve } from 'node:path';
import { type Command, Option } from 'commander';
import { badOption } from '../../../base/errors.ts';
import { splitAddress } from '../../../base/ids.ts';
import { asShellWord } from '../../../cluster/node/conditions/shell-word.ts';
import { FILES, listMembers } from '../../admin/init/cluster-directory.ts';
import { hostOf, isLocal, type PlannedNode } from '../../admin/init/host-list.ts';
import { nameService } from '../../admin/init/node-files.ts';
import type { Prepared } from '../../admin/init/prepare-cluster.ts';
import { DEFAULT_PROXY_ADDRESS } from '../../admin/init/proxy-config.ts';
import { HTTP_OFFSET, PEER_OFFSET } from '../../config/member-list.ts';
import { parseSetting, SETTING_CHOICES } from '../../config/node-setting.ts';
import { printData, printJson, printNote, textTable } from '../terminal/output.ts';
import { adaptCommands } from '../terminal/suggested-commands.ts';

const HELP = `
Examples:
  $ kvorum init --hosts 10.0.0.1,10.0.0.2,10.0.0.3 --out cluster
  $ kvorum init --add 10.0.0.4 --out cluster
  $ kvorum init --renew --out cluster

  With host names, data centers and racks:
    $ kvorum init --hosts a.example@east/r1,b.example@east/r2,c.example@west/r1 --out cluster

  For a program that needs one standalone server at a Unix socket:
    $ kvorum init --hosts a,b,c --redis-mode standalone --proxy /run/redis.sock --out cluster

  For a trial on this machine:
    $ kvorum init --hosts 127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003 --out trial

A host is [name=]host[:port][@dc[/rack]]; an IPv6 address with a port is [fd00::1]:7001.
The command contacts no server. --renew replaces its own certificates. --add and --renew also copy
a changed password, cluster.secret or ca.pem of --out into the folders, and update admin.env and
haproxy.cfg.

Next: docs/operating/production.md`;

interface InitFlags {
  readonly hosts?: readonly string[];
  readonly add?: readonly string[];
  readonly renew?: boolean;
  readonly names?: readonly string[];
  readonly proxy?: readonly string[];
  readonly redisMode?: string;
  readonly out?: string;
  readonly days: string;
  readonly json?: boolean;
}

export function defineInit(command: Command): void {
  const hosts = new Option('--hosts <hosts...>', 'the servers of a new cluster, with commas');
  const add = new Option('--add <hosts...>', 'prepare further nodes, which join when they start');
  const names = new Option(
    '--names <names...>',
    'further names of all nodes, as of a load balancer',
  );
  const redisMode = new Option(
    '--redis-mode <mode>',
    'what Redis clients take the cluster for (cluster)',
  ).choices(SETTING_CHOICES['redis-mode']);
  const proxy = new Option(
    '--proxy <addresses...>',
    `where HAProxy listens: host:port or a Unix socket (${DEFAULT_PROXY_ADDRESS})`,
  );
  command
    .addOption(hosts.conflicts(['add', 'renew']))
    .addOption(add.conflicts('renew'))
    .option('--renew', 'issue new certificates, which running nodes take without a restart')
    .option('--out <directory>', 'where the files of the cluster are kept')
    .addOption(names.conflicts(['add', 'renew']))
    .addOption(redisMode.conflicts(['add', 'renew']))
    .addOption(proxy.conflicts(['add', 'renew']))
    .option('--days <number>', 'how long the certificates of the nodes are valid', '365')
    .option('--json', 'print JSON')
    .addHelpText('after', HELP)
    .action(init);
}

async function init(flags: InitFlags): Promise<void> {
  if (flags.out === undefined || (flags.hosts ?? flags.add ?? flags.renew) === undefined) {
    const fix = 'For example: kvorum init --hosts 10.0.0.1,10.0.0.2,10.0.0.3 --out cluster';
    throw badOption('kvorum init needs --out, and one of --hosts, --add and --renew', fix);
  }
  const out = parseSetting('data', flags.out, '--out').value;
  const prepared = await prepare(flags, out);
  const { warnings } = prepared;
  if (flags.json) return printJson({ ...describeResult(prepared, out), warnings });
  const paragraphs = flags.renew ? explainRenewal(prepared, out) : explainStart(prepared, out);
  printData(`${[formatNodes(prepared, out), ...paragraphs].join('\n\n')}\n`);
  for (const warning of warnings) printNote(`note: ${warning}`);
}

async function prepare(flags: InitFlags, out: string): Promise<Prepared> {
  const { hosts, add, names, proxy, redisMode, days } = flags;
  if (!/^[1-9]\d*$/.test(days)) {
    throw badOption(`--days is "${days}", not a whole number above 0`, 'Write --days 365.');
  }
  const options = {
    out,
    days: Number(days),
    names: names?.join(),
    proxy: proxy?.join(),
    redisMode,
  };
  // `kvorum completion` loads this file too, and needs no certificate library.
  const jobs = await import('../../admin/init/prepare-cluster.ts');
  if (hosts !== undefined) return await jobs.createCluster(hosts.join(), options);
  if (add !== undefined) return await jobs.addNodes(add.join(), options);
  return await jobs.renewCertificates(options);
}

function describeResult({ inventory, written, expiry }: Prepared, out: string) {
  return {
    directory: resolve(out),
    url: `rediss://${listMembers(inventory)[0]?.listen}`,
    passwordFile: resolve(out, FILES.password),
    caFile: resolve(out, FILES.authority),
    proxyFile: resolve(out, FILES.proxy),
    expires: expiry.toISOString(),
    nodes: written.map((node) => {
      const service = nameService(node, inventory.nodes);
      return { ...node, folder: resolve(out, node.name), service };
    }),
  };
}

function formatNodes({ written, expiry }: Prepared, out: string): string {
  const port = ({ listen }: PlannedNode, offset: number) => `${splitAddress(listen).port + offset}`;
  return textTable(
    [
      { title: 'Folder', text: ({ name }) => join(out, name) },
      { title: 'Host', text: hostOf },
      { title: 'Redis', text: (node) => port(node, 0) },
      { title: 'HTTP', text: (node) => port(node, HTTP_OFFSET) },
      { title: 'Peers', text: (node) => port(node, PEER_OFFSET) },
      { title: 'Location', text: ({ dc = 'dc1', rack = 'rack1' }) => `${dc}/${rack}` },
      { title: 'Valid until', text: () => expiry.toISOString().slice(0, 10) },
    ],
    written,
  );
}

function explainStart({ inventory, written }: Prepared, out: string): string[] {
  const start = adaptCommands('kvorum start --config');
  const localStep = formatStep(
    'Start each node in its own terminal:',
    written.map(({ name }) => `${start} ${quotePath(out, name, FILES.config)}`),
  );
  const examples = listServiceExamples(written, inventory.nodes);
  const remoteSteps = [
    formatStep(
      'Copy each folder to its server, and open the ports above between all servers:',
      written.map((node) => `scp -rp ${quotePath(out, node.name)} ${quoteRemote(node, '')}`),
    ),
    formatStep(
      'On each server, install Kvorum, and start the node as root with the name of its folder:',
      examples.flatMap(({ name, service }) => [
        'id kvorum 2>/dev/null || useradd --system kvorum',
        // `install` fails for a folder with data, so that no service starts without that data.
        `install -D -o kvorum -m 600 -t /etc/${service} ${name}/* &&`,
        `cp ${name}/${FILES.unit} /etc/systemd/system/${service}.service &&`,
        `systemctl enable --now ${service}`,
      ]),
    ),
    formatStep(
      'Or start it in the foreground, with the same data directory:',
      examples.map(({ name, service }) => {
        return `kvorum start --config ${name}/${FILES.config} --data /var/lib/${service}`;
      }),
    ),
  ];
  return [
    ...(written.every(isLocal) ? [localStep] : remoteSteps),
    formatStep('Check the cluster from this machine:', [
      `. ${quotePath(out, FILES.variables)}`,
      adaptCommands('kvorum status'),
    ]),
    formatStep(
      `Applications trust ${join(out, FILES.authority)}, ` +
        `and take PASSWORD from ${join(out, FILES.password)}:`,
      [`rediss://default:PASSWORD@${listMembers(inventory)[0]?.listen}`],
    ),
    `For a program that takes only one address, give ${join(out, FILES.proxy)} to HAProxy.\n` +
      adaptCommands('For the steps, see: kvorum docs one-address'),
    `Keep ${join(out, FILES.authorityKey)} safe and off the servers: --add and --renew need it.\n` +
      adaptCommands('For a firewall, monitoring and backups, see: kvorum docs production'),
  ];
}

function explainRenewal({ inventory, written }: Prepared, out: string): string[] {
  const effect = `A running node takes its new ${FILES.certificate} within about ten seconds.`;
  const commands = written
    .filter((node) => !isLocal(node))
    .map((node) => {
      const target = quoteRemote(node, `/etc/${nameService(node, inventory.nodes)}/`);
      return `scp ${quotePath(out, node.name, FILES.certificate)} root@${target}`;
    });
  if (commands.length === 0) return [effect];
  return [formatStep('Copy each certificate over the old file on its server:', commands), effect];
}

/** Returns the first node of each service name. The others differ only in their folders. */
function listServiceExamples(written: readonly PlannedNode[], nodes: readonly PlannedNode[]) {
  const groups = Map.groupBy(written, (node) => nameService(node, nodes));
  return [...groups].map(([service, [first]]) => ({ service, name: first?.name }));
}

function formatStep(title: string, commands: readonly string[]): string {
  return [title, ...commands].join('\n  ');
}

/**
 * Quotes a path for a shell. With `./`, no program takes a relative path for a flag, a remote file
 * or a name on the PATH.
 */
function quotePath(...parts: readonly string[]): string {
  const path = join(...parts);
  return asShellWord(isAbsolute(path) ? path : `./${path}`);
}

function quoteRemote({ listen }: PlannedNode, path: string): string {
  return asShellWord(listen.replace(/\d+$/, path));
}
