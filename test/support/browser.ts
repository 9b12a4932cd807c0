// A real browser for tests: headless Chromium, and the steps that a user of the console takes.

import { chromium, type Locator, type Page } from 'playwright-core';
import { until } from './until.ts';

const FLAGS = [
  // Maps the host names of other sites, and a node host name that the browser does not treat as
  // local.
  '--host-resolver-rules=MAP *.test 127.0.0.1, MAP db 127.0.0.1',
  '--no-proxy-server',
];
const WAIT_MS_MAX = 60_000;

export class Browser {
  readonly page: Page;

  private constructor(page: Page) {
    this.page = page;
  }

  /** Starts the Chromium in `executablePath`, and opens one page. */
  static async start(executablePath: string): Promise<Browser> {
    const browser = await chromium.launch({ executablePath, args: FLAGS });
    const page = await browser.newPage({ viewport: { width: 1280, height: 900 } });
    page.setDefaultTimeout(WAIT_MS_MAX);
    return new Browser(page);
  }

  async open(url: string): Promise<void> {
    await this.page.goto(url);
  }

  /** Evaluates an expression in the page and returns its value. */
  evaluate<T>(expression: string): Promise<T> {
    return this.page.evaluate(expression);
  }

  text(): Promise<string> {
    // Unlike textContent, this leaves out hidden text.
    return this.page.locator('body').innerText();
  }

  /** Waits until the page shows the text. */
  async waitForText(text: string, msMax = WAIT_MS_MAX): Promise<void> {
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
    const scope = this.#reachable();
    const controls = scope.locator('button:enabled, a, label, summary').filter({ visible: true });
    const hasText = new RegExp(`^\\s*${RegExp.escape(text)}\\s*$`);
    // A row of the key list also shows a type and a size, besides the name.
    const hasName = controls.filter({ has: this.page.locator('.name', { hasText }) });
    const hasLabel = controls.and(scope.getByLabel(text, { exact: true }));
    await controls.filter({ hasText }).or(hasName).or(hasLabel).first().click();
  }

  /** Waits for the field with the given label and returns its value. */
  field(label: string): Promise<string> {
    return this.#findField(label).inputValue();
  }

  /** Waits for the field with the given label, and replaces its text or chooses an option. */
  async type(label: string, text: string): Promise<void> {
    const field = this.#findField(label);
    if (await field.evaluate(({ tagName }) => tagName === 'SELECT')) await field.selectOption(text);
    else await field.fill(text);
  }

  /** Presses a key in the focused element. */
  press(key: string): Promise<void> {
    return this.page.keyboard.press(key);
  }

  /** Runs an action that makes the browser ask a question, answers it, and returns its kind. */
  async answer(isAccepted: boolean, action: () => Promise<unknown>): Promise<string> {
    const answered = this.page.waitForEvent('dialog').then(async (question) => {
      await (isAccepted ? question.accept() : question.dismiss());
      return question.type();
    });
    return (await Promise.all([answered, action()]))[0];
  }

  /** Runs `steps` while the console's writes of keys are served, and its reads of keys wait. */
  async withReadsHeld(steps: () => Promise<void>): Promise<void> {
    const { promise: released, resolve: release } = Promise.withResolvers<void>();
    await this.page.route(/\/redis\/pipeline|\/keys\//, async (route, request) => {
      const isWrite = request.method() === 'PUT' || request.postData()?.includes(btoa('EVAL'));
      if (!isWrite) await released;
      await route.continue();
    });
    await steps().finally(release);
    await this.page.unrouteAll({ behavior: 'wait' });
  }

  async close(): Promise<void> {
    await this.page.context().browser()?.close();
  }

  /** Returns the part of the page that a user can reach: an open dialog covers the rest. */
  #reachable(): Locator {
    return this.page.locator('dialog[open], body:not(:has(dialog[open]))');
  }

  #findField(label: string): Locator {
    const scope = this.#reachable();
    // A label element also contains the field and a hint, so only its first child names the field.
    const isNamed = `@aria-label="${label}" or ancestor::label/node()[1][.="${label}"]`;
    const named = scope.locator(`xpath=.//*[${isNamed}]`);
    return scope.locator('input, select, textarea').and(named).first();
  }
}
