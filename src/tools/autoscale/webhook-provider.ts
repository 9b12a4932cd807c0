// Starts and stops machines by sending a POST request to the operator's webhook:
//
//   {"nodes": 5, "present": ["n1", "n2", "n3", "n4"], "gone": []}
//
// Any 2xx status means that the target was accepted. The same request may be sent again.

import { callJson } from './json-call.ts';
import { lastOf, type MachineProvider, scalingFailed } from './machine-driver.ts';

export interface WebhookOptions {
  readonly url: URL;
  readonly tokenFile?: string | undefined;
  readonly caFile?: string | undefined;
  readonly timeoutMs?: number;
}

export function webhookProvider({ url, ...rest }: WebhookOptions): MachineProvider {
  return {
    title: `webhook ${url.origin}`,
    chooseLeaver: lastOf,
    async provide({ nodes, present, gone }, signal) {
      const body = { nodes, present, gone };
      const { status, text } = await callJson({ method: 'POST', url, body, signal, ...rest });
      if (status >= 200 && status < 300) return;
      const message = `${url.origin} answered ${status}: ${text.slice(0, 200)}`;
      const isMoved = status >= 300 && status < 400;
      const fix = isMoved
        ? 'Set scale-webhook to the final address.'
        : "See the webhook's log for the reason.";
      throw scalingFailed(message, fix);
    },
  };
}
