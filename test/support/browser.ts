// A real browser for tests: headless Chromium, driven through the DevTools protocol.

import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { until } from './until.ts';

const STARTED = /DevTools listening on (ws:\S+)/;
const FLAGS = [
  '--headless=new',
  '--remote-debugging-port=0',
  '--no-sandbox', // Chromium's sandbox is disabled because CI runs as root.
  '--disable-gpu',
  '--hide-scrollbars',
  '--disable-background-networking',
  '--disable-component-update',
  '--no-first-run',
  // Maps the host names of other sites, and a node host name that the browser does not treat as
  // local.
  '--host-resolver-rules=MAP *.test 127.0.0.1, MAP db 127.0.0.1',
  '--no-proxy-server',
];

const KEY_CODES = { Tab: 9, Enter: 13, Escape: 27, ArrowUp: 38 } as const;
/** An expression for the part of the page that a user can reach: an open dialog covers the rest. */
const SCOPE = `(document.querySelector('dialog[open]') ?? document)`;

/** Returns an expression for the field with the given label. */
function fieldOf(label: string): string {
  return `[...${SCOPE}.querySelectorAll('input, select, textarea')].find((each) => {
    return (each.ariaLabel ?? each.labels[0]?.firstChild.textContent) === ${JSON.stringify(label)};
  })`;
}

interface Reply {
  readonly id?: number;
  readonly result?: unknown;
  readonly error?: { readonly message: string };
}

export class Browser {
  readonly #process: ChildProcess;
  readonly #directory: string;
  readonly #socket: WebSocket;
  readonly #pendingRequests = new Map<number, PromiseWithResolvers<unknown>>();
  #session: string | undefined;
  #lastRequestId = 0;

  private constructor(child: ChildProcess, directory: string, socket: WebSocket) {
    this.#process = child;
    this.#directory = directory;
    this.#socket = socket;
    socket.addEventListener('message', ({ data }) => this.#handleReply(JSON.parse(String(data))));
  }

  /** Opens one page of the given width. */
  static async start(file: string, width = 1280): Promise<Browser> {
    const directory = mkdtempSync(join(tmpdir(), 'kvorum-browser-'));
    const child = spawn(file, [...FLAGS, `--user-data-dir=${directory}`, 'about:blank'], {
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    const address = await new Promise<string>((resolve, reject) => {
      let output = '';
      child.stderr?.on('data', (chunk) => {
        output += chunk;
        const [, found] = STARTED.exec(output) ?? [];
        if (found !== undefined) resolve(found);
      });
      child.once('exit', () => reject(new Error(`Chromium did not start: ${output}`)));
    });
    const socket = new WebSocket(address);
    await new Promise((resolve) => socket.addEventListener('open', resolve));
    const browser = new Browser(child, directory, socket);
    const { targetId } = await browser.#send<{ targetId: string }>('Target.createTarget', {
      url: 'about:blank',
    });
    const attached = await browser.#send<{ sessionId: string }>('Target.attachToTarget', {
      targetId,
      flatten: true,
    });
    browser.#session = attached.sessionId;
    await browser.resize(width);
    return browser;
  }

  async resize(width: number, height = 900): Promise<void> {
    const screen = { width, height, deviceScaleFactor: 1, mobile: false };
    await this.#send('Emulation.setDeviceMetricsOverride', screen);
  }

  async setScheme(value: 'light' | 'dark'): Promise<void> {
    const features = [{ name: 'prefers-color-scheme', value }];
    await this.#send('Emulation.setEmulatedMedia', { features });
  }

  /** Blocks requests to the given URL patterns, in which `*` matches any text. */
  async block(...urls: readonly string[]): Promise<void> {
    await this.#send('Network.enable', {});
    await this.#send('Network.setBlockedURLs', { urls });
  }

  async open(url: string): Promise<void> {
    await this.#send('Page.navigate', { url });
  }

  /** Evaluates an expression in the page and returns its value. */
  async evaluate<T>(expression: string): Promise<T> {
    const { result, exceptionDetails } = await this.#send<{
      result: { value: T };
      exceptionDetails?: { exception?: { description: string } };
    }>('Runtime.evaluate', {
      expression,
      awaitPromise: true,
      returnByValue: true,
      userGesture: true,
    });
    if (exceptionDetails !== undefined) {
      throw new Error(`${expression}: ${exceptionDetails.exception?.description}`);
    }
    return result.value;
  }

  text(): Promise<string> {
    return this.evaluate("document.body?.innerText ?? ''");
  }

  /** Waits until the page shows the text. */
  async waitForText(text: string, msMax = 60_000): Promise<void> {
    let seen = '';
    const isSeen = async () => {
      seen = await this.text();
      return seen.includes(text);
    };
    await until(`the page shows "${text}"`, isSeen, { msMax }).catch((cause) => {
      throw new Error(`${cause.message}, but:\n${seen}`, { cause });
    });
  }

  /** Waits for a button, link or label with the given text or accessible name, and clicks it. */
  async click(text: string): Promise<void> {
    // Finds and clicks the element in one step, because the page may re-render between two steps.
    const click = `(() => {
      const found = [...${SCOPE}.querySelectorAll('button, a, label, summary')].find((each) => {
        const name = each.querySelector('.name')?.textContent;
        const names = [each.textContent.trim(), each.ariaLabel, name];
        return names.includes(${JSON.stringify(text)}) && !each.matches(':disabled');
      });
      found?.click();
      return found !== undefined;
    })()`;
    await until(`"${text}" is clickable`, () => this.evaluate<boolean>(click));
  }

  /** Waits for the field with the given label and returns its value. */
  async field(label: string): Promise<string> {
    await until(`there is a field "${label}"`, () => this.evaluate<boolean>(`!!${fieldOf(label)}`));
    return this.evaluate(`${fieldOf(label)}.value`);
  }

  /** Waits for the field with the given label, focuses it and replaces its contents. */
  async type(label: string, text: string): Promise<void> {
    await this.field(label);
    await this.evaluate(`(() => {
      const field = ${fieldOf(label)};
      const { set } = Object.getOwnPropertyDescriptor(Object.getPrototypeOf(field), 'value');
      field.focus();
      set.call(field, ${JSON.stringify(text)});
      field.dispatchEvent(new Event('input', { bubbles: true }));
      field.dispatchEvent(new Event('change', { bubbles: true }));
    })()`);
  }

  /** Presses a key in the focused element. */
  async press(key: keyof typeof KEY_CODES): Promise<void> {
    const event = { key, windowsVirtualKeyCode: KEY_CODES[key] };
    const text = key === 'Enter' ? { text: '\r' } : {};
    await this.#send('Input.dispatchKeyEvent', { type: 'keyDown', ...event, ...text });
    await this.#send('Input.dispatchKeyEvent', { type: 'keyUp', ...event });
  }

  async takeScreenshot(): Promise<Buffer> {
    const { data } = await this.#send<{ data: string }>('Page.captureScreenshot', {
      captureBeyondViewport: true,
    });
    return Buffer.from(data, 'base64');
  }

  async close(): Promise<void> {
    const ended = new Promise((resolve) => this.#process.once('exit', resolve));
    this.#process.kill('SIGKILL');
    await ended;
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 5 });
  }

  #send<T>(method: string, params: object): Promise<T> {
    this.#lastRequestId += 1;
    const response = Promise.withResolvers<unknown>();
    this.#pendingRequests.set(this.#lastRequestId, response);
    this.#socket.send(
      JSON.stringify({ id: this.#lastRequestId, method, params, sessionId: this.#session }),
    );
    return response.promise as Promise<T>;
  }

  #handleReply({ id, result, error }: Reply): void {
    if (id === undefined) return;
    const waiting = this.#pendingRequests.get(id);
    this.#pendingRequests.delete(id);
    if (error === undefined) waiting?.resolve(result);
    else waiting?.reject(new Error(error.message));
  }
}
