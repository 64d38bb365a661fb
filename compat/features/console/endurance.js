// Measures a list of 10,000 records that gets live records: the time of a click, and the tab's memory.
// The argument is the number of minutes. Prints a line of JSON at the start, every five minutes and at the end.

const fs = require("node:fs");
const { root, rest, withBrowser } = require("./browser.js");

const EVERY_MS = 300000;
const CLICKS = 9;

// Returns the time from a click to the frame after `awaited` has appeared.
const timeClick = (page, target, awaited) => page.evaluate(async ([selector, expected]) => {
  const { document, requestAnimationFrame } = globalThis;
  const frame = () => new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve)));
  const begun = performance.now();
  document.querySelector(selector).click();
  do await frame(); while (!document.querySelector(expected));
  return Math.round(performance.now() - begun);
}, [target, awaited]);

// Memory is measured before the clicks, because a turn of the page can free what the live list has kept.
async function measure(context, page) {
  const tab = await context.newCDPSession(page);
  await tab.send("HeapProfiler.collectGarbage");
  const { usedSize } = await tab.send("Runtime.getHeapUsage");
  const { nodes, jsEventListeners: listeners } = await tab.send("Memory.getDOMCounters");
  await tab.send("Performance.enable", { timeDomain: "threadTicks" });
  const opening = [];
  const turning = [];
  for (let click = 0; click < CLICKS; click++) {
    opening.push(await timeClick(page, "tr[data-record]:nth-child(5) button", ".record"));
    await timeClick(page, "tr.open button", "tbody:not(:has(.detail))");
    turning.push(await timeClick(page, ".pager button:nth-of-type(4)", ".pager button:nth-of-type(4):disabled"));
    await timeClick(page, ".pager button", ".pager button:first-child:disabled");
  }
  const { metrics } = await tab.send("Performance.getMetrics");
  await tab.detach();
  const { processInfo } = await (await context.browser().newBrowserCDPSession()).send("SystemInfo.getProcessInfo");
  const residentKb = ({ id }) => Number(/VmRSS:\s*(\d+)/.exec(fs.readFileSync(`/proc/${id}/status`, "utf8"))[1]);
  const summary = (times) => ({ median: times.sort((one, other) => one - other)[CLICKS >> 1], max: times.at(-1) });
  return {
    list: await page.locator(".pager span").first().textContent(),
    topic: await page.locator(".facts span").nth(1).textContent(),
    open_record_ms: summary(opening),
    last_page_ms: summary(turning),
    // The main thread's CPU time depends much less on the machine's load.
    cpu_ms_per_click: Math.round((1000 * metrics.find(({ name }) => name === "TaskDuration").value) / (4 * CLICKS)),
    heap_mb: Math.round(usedSize / 1e5) / 10,
    renderer_mb: Math.round(Math.max(...processInfo.filter(({ type }) => type === "renderer").map(residentKb)) / 1000),
    nodes,
    listeners,
  };
}

withBrowser(async (newContext) => {
  const context = await newContext();
  const page = await context.newPage();
  await page.goto(`${root}topic?name=orders&limit=10000`);
  await page.getByText("of 10,000").first().waitFor({ timeout: 120000 });
  const begun = Date.now();
  const end = begun + Number(rest[0]) * 60000;
  for (let isLast = false; !isLast; ) {
    isLast = Date.now() >= end;
    console.log(JSON.stringify({ name: `minute ${Math.round((Date.now() - begun) / 60000)}`, ...(await measure(context, page)) }));
    await page.waitForTimeout(Math.max(Math.min(EVERY_MS, end - Date.now()), 0));
  }
});
