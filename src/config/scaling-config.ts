// Parses the autoscaling settings: the range of node counts, the delays, and the provider that
// starts and stops machines.

import { commandProvider } from '../autoscale/command-provider.ts';
import { kubernetesProvider } from '../autoscale/kubernetes-provider.ts';
import type { MachineProvider } from '../autoscale/machine-driver.ts';
import { webhookProvider } from '../autoscale/webhook-provider.ts';
import { type ScalingOptions, USUAL_SCALE_TIMES } from '../node/control/machines.ts';
import { badOption } from './bad-option.ts';
import { durationMs, type Setting, type SettingName, type Settings } from './node-setting.ts';

export interface ScalingConfig extends Pick<ScalingOptions, 'rules'> {
  /** Undefined if an external autoscaler polls the wanted node count. */
  readonly provider: MachineProvider | undefined;
}

/** Maximum node count. A higher number is probably a typo, which would start machines. */
const NODES_MAX = 1_000;
const PROVIDERS = ['scale-command', 'scale-webhook', 'scale-statefulset'] as const;
const OTHERS: readonly SettingName[] = [
  ...PROVIDERS,
  'scale-token-file',
  'scale-ca-file',
  'scale-up-after',
  'scale-down-after',
  'scale-requests',
];
/** Matches a Kubernetes name (RFC 1123), with an optional namespace. */
const KUBERNETES_NAME =
  /^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?\/)?[a-z0-9]([-.a-z0-9]{0,251}[a-z0-9])?$/;

/** Returns the autoscaling configuration, or undefined if autoscaling is off. Throws BAD_OPTION. */
export function scalingFrom(
  settings: Settings,
  environment: NodeJS.ProcessEnv = process.env,
): ScalingConfig | undefined {
  const range = settings.get('scale');
  if (range === undefined) {
    const [other] = OTHERS.flatMap((name) => settings.get(name) ?? []);
    if (other === undefined) return undefined;
    throw badOption(`${other.from} needs "scale"`, 'Say how many nodes there may be: 3..12.');
  }
  const rules = {
    ...rangeFrom(range),
    upAfterMs: timeFrom(settings.get('scale-up-after')) ?? USUAL_SCALE_TIMES.upAfterMs,
    downAfterMs: timeFrom(settings.get('scale-down-after')) ?? USUAL_SCALE_TIMES.downAfterMs,
    requestsMax: requestsFrom(settings.get('scale-requests')),
  };
  return { rules, provider: providerFrom(settings, environment) };
}

function rangeFrom({ value, from }: Setting): { min: number; max: number } {
  const [, least = '', most = ''] = /^(\d+)\s*\.\.\s*(\d+)$/.exec(value) ?? [];
  const [min, max] = [Number(least), Number(most)];
  if (least !== '' && min >= 1 && min <= max && max <= NODES_MAX) return { min, max };
  const why = `${from} is "${value}", not a range of 1 to ${NODES_MAX} nodes`;
  throw badOption(why, 'Write the fewest and the most: 3..12.');
}

function timeFrom(setting: Setting | undefined): number | undefined {
  return setting && durationMs(setting.value, setting.from);
}

function requestsFrom(setting: Setting | undefined): number | undefined {
  if (setting === undefined) return undefined;
  const requests = Number(setting.value);
  if (requests > 0 && Number.isFinite(requests)) return requests;
  const why = `${setting.from} is "${setting.value}", not a number above 0`;
  throw badOption(why, 'Write how many requests a second are too many for a node: 20000.');
}

function providerFrom(
  settings: Settings,
  environment: NodeJS.ProcessEnv,
): MachineProvider | undefined {
  const given = PROVIDERS.flatMap((name) => settings.get(name) ?? []);
  if (given.length > 1) {
    const why = `machines are started by ${given.map(({ from }) => from).join(' and by ')}`;
    throw badOption(why, 'Keep one of them.');
  }
  const tokenFile = settings.get('scale-token-file')?.value;
  const caFile = settings.get('scale-ca-file')?.value;
  const useless = settings.get('scale-token-file') ?? settings.get('scale-ca-file');
  if (
    useless !== undefined &&
    !settings.has('scale-webhook') &&
    !settings.has('scale-statefulset')
  ) {
    const why = `${useless.from} is for scale-webhook and scale-statefulset`;
    throw badOption(why, 'Add one of them, or leave it out.');
  }
  const command = settings.get('scale-command');
  if (command !== undefined) return commandProvider({ program: programFrom(command), environment });
  const webhook = settings.get('scale-webhook');
  if (webhook !== undefined) {
    return webhookProvider({ url: webhookFrom(webhook, tokenFile), tokenFile, caFile });
  }
  const statefulSet = settings.get('scale-statefulset');
  if (statefulSet === undefined) return undefined;
  const { value, from } = statefulSet;
  if (KUBERNETES_NAME.test(value)) {
    return kubernetesProvider({ statefulSet: value, environment, tokenFile, caFile });
  }
  throw badOption(`${from}: "${value}" names no StatefulSet`, 'Write NAME or NAMESPACE/NAME.');
}

/**
 * Returns the program's path, which may contain spaces because no shell splits it. Throws
 * BAD_OPTION if it seems to include options.
 */
function programFrom({ value, from }: Setting): string {
  if (!/\s--?\w/.test(value)) return value;
  const fix = 'Name the program alone: it gets the number of nodes. A script may add the rest.';
  throw badOption(`${from} is "${value}", with options`, fix);
}

function webhookFrom({ value, from }: Setting, tokenFile: string | undefined): URL {
  const url = URL.canParse(value) ? new URL(value) : undefined;
  if (url === undefined || !/^https?:$/.test(url.protocol)) {
    throw badOption(`${from} is no URL`, 'Write https://scaler.example.org/kvorum.');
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
