// Parses the autoscaling settings: the range of node counts, the delays, and the provider that
// starts and stops machines.

import { badOption } from '../../base/errors.ts';
import {
  DEFAULT_SCALE_DELAYS,
  type ScalingOptions,
} from '../../cluster/node/control/scaling/machines.ts';
import { commandProvider } from '../autoscale/command-provider.ts';
import { kubernetesProvider } from '../autoscale/kubernetes-provider.ts';
import type { MachineProvider } from '../autoscale/machine-driver.ts';
import { webhookProvider } from '../autoscale/webhook-provider.ts';
import {
  ifSet,
  parseDuration,
  parsePositiveNumber,
  type Setting,
  type SettingName,
  type Settings,
} from './node-setting.ts';

export interface ScalingConfig extends Pick<ScalingOptions, 'rules'> {
  /** The machine provider; undefined if an external autoscaler polls the wanted node count. */
  readonly provider: MachineProvider | undefined;
  /** The paths of the configured token and certificate authority. */
  readonly credentialFiles: readonly string[];
}

/** Maximum node count. A higher number is probably a typo, which would start machines. */
const NODES_MAX = 1_000;
const RATE_FIX = 'Give the requests per second at which a node is overloaded, such as 20000.';
const PROVIDERS = ['scale-command', 'scale-webhook', 'scale-statefulset'] as const;
const CREDENTIALS = ['scale-token-file', 'scale-ca-file'] as const;
const DEPENDENT_SETTINGS: readonly SettingName[] = [
  ...PROVIDERS,
  ...CREDENTIALS,
  'scale-up-after',
  'scale-down-after',
  'scale-requests',
];
/** Matches a Kubernetes name (RFC 1123), with an optional namespace. */
const KUBERNETES_NAME =
  /^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?\/)?[a-z0-9]([-.a-z0-9]{0,251}[a-z0-9])?$/;

/** Returns the autoscaling configuration, or undefined if autoscaling is off. Throws BAD_OPTION. */
export function parseScalingConfig(
  settings: Settings,
  environment: NodeJS.ProcessEnv = process.env,
): ScalingConfig | undefined {
  const range = settings.get('scale');
  if (range === undefined) {
    const [other] = DEPENDENT_SETTINGS.flatMap((name) => settings.get(name) ?? []);
    if (other === undefined) return undefined;
    throw badOption(`${other.from} needs "scale"`, 'Set the range of nodes, such as 3..12.');
  }
  const rules = {
    ...parseRange(range),
    upAfterMs: ifSet(settings, 'scale-up-after', parseDuration) ?? DEFAULT_SCALE_DELAYS.upAfterMs,
    downAfterMs:
      ifSet(settings, 'scale-down-after', parseDuration) ?? DEFAULT_SCALE_DELAYS.downAfterMs,
    requestsMax: ifSet(settings, 'scale-requests', (rate) => parsePositiveNumber(rate, RATE_FIX)),
  };
  const credentialFiles = CREDENTIALS.flatMap((name) => settings.get(name)?.value ?? []);
  return { rules, provider: createProvider(settings, environment), credentialFiles };
}

/** Throws BAD_OPTION. */
export function parseRange({ value, from }: Setting): { min: number; max: number } {
  const [, least = '', most = ''] = /^(\d+)\s*\.\.\s*(\d+)$/.exec(value) ?? [];
  const min = Number(least);
  const max = Number(most);
  if (least !== '' && min >= 1 && min <= max && max <= NODES_MAX) return { min, max };
  const why = `${from} is "${value}", not a range of 1 to ${NODES_MAX} nodes`;
  throw badOption(why, 'Write the minimum and the maximum: 3..12.');
}

function createProvider(
  settings: Settings,
  environment: NodeJS.ProcessEnv,
): MachineProvider | undefined {
  const providerSettings = PROVIDERS.flatMap((name) => settings.get(name) ?? []);
  if (providerSettings.length > 1) {
    const sources = providerSettings.map(({ from }) => from);
    const why = `machines are started by ${sources.join(' and by ')}`;
    throw badOption(why, 'Keep one of them.');
  }
  const tokenFile = settings.get('scale-token-file')?.value;
  const caFile = settings.get('scale-ca-file')?.value;
  const credentialSetting = settings.get('scale-token-file') ?? settings.get('scale-ca-file');
  if (
    credentialSetting !== undefined &&
    !settings.has('scale-webhook') &&
    !settings.has('scale-statefulset')
  ) {
    const why = `${credentialSetting.from} is for scale-webhook and scale-statefulset`;
    throw badOption(why, 'Add one of them, or leave it out.');
  }
  const command = settings.get('scale-command');
  if (command !== undefined)
    return commandProvider({ program: parseProgram(command), environment });
  const webhook = settings.get('scale-webhook');
  if (webhook !== undefined) {
    return webhookProvider({ url: parseWebhookUrl(webhook, tokenFile), tokenFile, caFile });
  }
  const statefulSet = settings.get('scale-statefulset');
  if (statefulSet === undefined) return undefined;
  const { value, from } = statefulSet;
  if (KUBERNETES_NAME.test(value)) {
    return kubernetesProvider({ statefulSet: value, environment, tokenFile, caFile });
  }
  throw badOption(
    `${from}: "${value}" is not the name of a StatefulSet`,
    'Write NAME or NAMESPACE/NAME.',
  );
}

/**
 * Returns the program's path, which may contain spaces because no shell splits it. Throws
 * BAD_OPTION if it seems to include options.
 */
function parseProgram({ value, from }: Setting): string {
  if (!/\s--?\w/.test(value)) return value;
  const fix = 'Give only the path of the program, and put any options into a script.';
  throw badOption(`${from} is "${value}", with options`, fix);
}

function parseWebhookUrl({ value, from }: Setting, tokenFile: string | undefined): URL {
  const url = URL.canParse(value) ? new URL(value) : undefined;
  if (url === undefined || !/^https?:$/.test(url.protocol)) {
    throw badOption(`${from} is not a URL`, 'Write https://scaler.example.org/kvorum.');
  }
  if (url.username !== '' || url.password !== '') {
    const fix = 'Put a token into a file, and give its path with scale-token-file.';
    throw badOption(`${from} has a user or a password`, fix);
  }
  if (tokenFile === undefined || url.protocol === 'https:' || isLoopback(url)) return url;
  throw badOption(`${from} would send the token unencrypted`, 'Use https.');
}

function isLoopback({ hostname }: URL): boolean {
  return ['localhost', '127.0.0.1', '[::1]'].includes(hostname);
}
