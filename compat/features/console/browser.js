// What the browser tests share: Chromium, and a line protocol with the Python test that started them.
// node PROGRAM.js CONSOLE-URL CHROMIUM FOLDER [ARGUMENT...]

const readline = require("node:readline");
const { chromium } = require("playwright-core");

const [root, executablePath, folder, ...rest] = process.argv.slice(2);
const FLAGS = ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"];
const TIMEOUT_MS = 60000; // only against hangs: beside other tests, Chromium can get a third of a core
const answers = readline.createInterface({ input: process.stdin })[Symbol.asyncIterator]();

// Calls a method of the test's `Witness`, which uses a Kafka client and not the console.
async function witness(call, ...args) {
  console.log(JSON.stringify({ call, args }));
  const { value, error } = JSON.parse((await answers.next()).value);
  if (error) throw new Error(error);
  return value;
}

// Repeats `check` until it no longer throws.
async function eventually(check) {
  for (const end = Date.now() + TIMEOUT_MS; ; await new Promise((resolve) => setTimeout(resolve, 100))) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > end) throw error;
    }
  }
}

// Runs `use(newContext)`. A script error in a page is reported as a failed check.
function withBrowser(use) {
  (async () => {
    const browser = await chromium.launch({ executablePath, args: FLAGS });
    async function newContext(options = {}) {
      const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, ...options });
      context.setDefaultTimeout(TIMEOUT_MS);
      context.on("weberror", (event) => console.log(JSON.stringify({ name: "script", error: `${event.error().message} ${event.error().stack}` })));
      return context;
    }
    await use(newContext).finally(() => browser.close());
  })().then(() => process.exit(0), (error) => {
    console.error(error);
    process.exit(1);
  });
}

// Prints a line of JSON with the result of `check`, and saves a screenshot if it fails.
async function report(name, page, check) {
  const begun = Date.now();
  const result = { name };
  try {
    await check();
  } catch (error) {
    result.error = error.message;
    await page.screenshot({ path: `${folder}/${name.replace(/\W+/g, "-")}.png` });
  }
  console.log(JSON.stringify({ ...result, ms: Date.now() - begun }));
}

module.exports = { root, folder, rest, witness, eventually, withBrowser, report };
