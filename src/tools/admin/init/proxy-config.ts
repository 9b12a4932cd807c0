// Generates haproxy.cfg, with which HAProxy gives a program one address for the whole cluster. The
// proxy runs on the program's machine, so it adds no machine that can fail. It accepts plaintext
// there, because a program with a Unix socket rarely speaks TLS, and uses TLS towards the nodes.

import { isIP } from 'node:net';
import { badOption } from '../../../base/errors.ts';
import { type Address, isLoopback, splitAddress } from '../../../base/ids.ts';
import { HTTP_OFFSET } from '../../config/member-list.ts';
import { addressWithPort } from '../../config/node-setting.ts';
import { FILES, type Inventory, listMembers } from './cluster-directory.ts';
import { type PlannedNode, splitList } from './host-list.ts';

export const DEFAULT_PROXY_ADDRESS = '127.0.0.1:6379';

/** A socket's path has at most 107 bytes, and HAProxy first binds it with a temporary suffix. */
const SOCKET_PATH_LENGTH_MAX = 95;
/** The allowed socket paths. HAProxy needs quotes for other characters, and splits at a comma. */
const SOCKET_PATH = /^(\/[\w.+-]+)+$/;
const ADDRESS_FIX = `Write ${DEFAULT_PROXY_ADDRESS}, or an absolute path: /run/haproxy/redis.sock`;
/** The section of the nodes, up to the next line that begins a section. */
const BACKEND = /^backend kvorum(?:\s*\n[ \t#].*)+\r?\n?/m;
/** Matches a `server` line, and captures the name of its node. */
const SERVER_LINE = /^[ \t]+server[ \t]+([^\s:]+).*\r?\n?/gm;
const RESOLVERS = /^resolvers dns\s/m;
/** Several nodes may have one host. */
const DNS_OPTIONS = 'init-addr none resolvers dns resolve-prefer ipv4 resolve-opts allow-dup-ip';

/** Parses the TCP addresses and Unix sockets at which the proxy listens. Throws BAD_OPTION. */
export function parseProxyAddresses(list: string): string[] {
  const entries = splitList(list);
  if (entries.length === 0) throw badOption('--proxy names no address', ADDRESS_FIX);
  return [...new Set(entries.map(parseProxyAddress))];
}

function parseProxyAddress(value: string): string {
  if (/^\d+$/.test(value)) return addressWithPort({ value: `127.0.0.1:${value}`, from: '--proxy' });
  if (!value.includes('/') && value.includes(':'))
    return addressWithPort({ value, from: '--proxy' });
  if (!SOCKET_PATH.test(value)) {
    throw badOption(`--proxy: "${value}" is neither an address nor a plain path`, ADDRESS_FIX);
  }
  if (value.length > SOCKET_PATH_LENGTH_MAX) {
    const why = `--proxy: the path of a socket has at most ${SOCKET_PATH_LENGTH_MAX} characters`;
    throw badOption(why, 'Choose a shorter path: /run/haproxy/redis.sock');
  }
  return value;
}

export function listProxyWarnings(addresses: readonly string[]): string[] {
  return addresses
    .filter((address) => !isSocket(address) && !isLoopback(splitAddress(address as Address).host))
    .map((address) => `other machines may reach the proxy at ${address}, where it has no TLS`);
}

export function formatProxyConfig(addresses: readonly string[], inventory: Inventory): string {
  // Like a loopback port, the socket is open to all local users, who still need the password.
  const binds = addresses.map((each) => `  bind ${each}${isSocket(each) ? ' mode 666' : ''}\n`);
  const servers = listMembers(inventory).map((node) => formatServer(node, true));
  return `# One address for the whole cluster; see docs/guides/one-address.md.
# Run HAProxy 2.4 or newer beside the application, and keep ${FILES.authority} beside this file.
# kvorum init --add and --renew add and remove server lines, and keep your changes.

global
  default-path config
  # After a reload the old process checks no node, so its clients must reconnect.
  hard-stop-after 10s
  # systemd starts HAProxy as root.
  .if defined(NOTIFY_SOCKET)
    user haproxy
    group haproxy
  .endif

defaults
  mode tcp
  # Subscribers and blocked clients may be silent for long. HAProxy allows at most 24 days.
  timeout client 24d
  timeout server 24d
  timeout client-fin 30s
  option tcpka
  # If a node refuses a connection or does not answer, try another node at once.
  timeout connect 2s
  retries 3
  option redispatch 1
  # A busy node has this long to answer a check.
  timeout check 1500ms

resolvers dns
  parse-resolv-conf
  timeout resolve 5s
  # While DNS is down, the proxy keeps the addresses that it knows.
  hold timeout 24d
  hold refused 24d
  hold other 24d

frontend redis
${binds.join('')}  default_backend kvorum

backend kvorum
  # Otherwise the first connection of every application would go to the same node.
  balance random(1)
  # Nodes answer this check without TLS, which would cost a handshake each time. A node that insists
  # on TLS answers 400, and is alive.
  option httpchk HEAD /readyz
  http-check expect status 200,400
  # A node that stops has two seconds to finish its requests. After the second failed check, the
  # proxy closes the connections of a node, so that its clients do not wait for a lost machine.
  default-server check inter 1s fastinter 2s fall 2 rise 1 on-marked-down shutdown-sessions
  default-server ssl verify required ca-file ${FILES.authority}
  # The proxy also starts if a name does not resolve. A node with a host name has two lines: the
  # first is resolved at the start, also from /etc/hosts, and the second follows DNS.
  default-server init-addr libc,none
${servers.join('')}`;
}

/**
 * Adds the new members, and removes the nodes that have left. The operator may have edited the
 * other lines. Returns undefined if the file lacks the section of the nodes.
 */
export function updateProxyConfig(text: string, inventory: Inventory): string | undefined {
  const [backend] = BACKEND.exec(text) ?? [];
  if (backend === undefined) return undefined;
  const listed = [...backend.matchAll(SERVER_LINE)].map(([, name]) => name);
  const added = listMembers(inventory).filter(({ name }) => !listed.includes(name));
  const kept = backend.replace(SERVER_LINE, (line, name) => {
    return inventory.gone.includes(name) ? '' : line;
  });
  const servers = added.map((node) => formatServer(node, RESOLVERS.test(text)));
  return text.replace(BACKEND, () => `${kept.trimEnd()}\n${servers.join('')}`);
}

/**
 * The checks go to the HTTP port, so that a node at `maxclients` keeps its clients. HAProxy can
 * verify the host name in a certificate, but not an IP address.
 *
 * HAProxy asks the system for an address only at its start. Its own resolver keeps asking, but
 * reads neither /etc/hosts nor the search domains, and disables a server that DNS does not know. So
 * neither way suffices alone.
 */
function formatServer({ listen, name }: PlannedNode, hasResolvers: boolean): string {
  const { host, port } = splitAddress(listen);
  const target = `${listen} port ${port + HTTP_OFFSET}`;
  if (isIP(host) !== 0) return `  server ${name} ${target}\n`;
  const verified = `${target} verifyhost ${host}`;
  const followed = hasResolvers ? `  server ${name}:dns ${verified} ${DNS_OPTIONS}\n` : '';
  return `  server ${name} ${verified}\n${followed}`;
}

function isSocket(address: string): boolean {
  return address.startsWith('/');
}
