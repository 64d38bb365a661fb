// Keeps every live view open during a random history, and then compares each with an independent client. No page is
// loaded a second time.

const assert = require("node:assert");
const { root, witness, eventually, withBrowser, report } = require("./browser.js");

const GROUPS = ["classic", "cooperative", "consumer", "share"];

// The texts of some columns of a table.
const table = (page, rows, columns) => page.locator(rows).evaluateAll((found, wanted) =>
  found.map((row) => wanted.map((index) => row.cells[index].textContent.trim().replace(/(\d),(\d)/g, "$1$2"))), columns);
const sorted = (rows) => rows.map(String).sort();

async function lastOwners(page, group) {
  const latest = page.locator(`li[data-group=${group}]`).first();
  assert.match(await latest.locator(".facts").textContent({ timeout: 1000 }), /took|no members are left/);
  return latest.locator("[data-when=After] span").evaluateAll((spans) => spans.map((span) => [span.dataset.member, span.textContent.split(": ")[1]]));
}

// Each view returns what it shows, in the form in which `History.truth` has it under the same name.
const views = {
  topics: ["topics", (page) => table(page, "tbody tr", [0, 1, 2])],
  records: ["topic?name=orders&limit=10000", (page) => table(page, "tr[data-record]", [1, 2, 4])],
  partitions: ["topic?name=orders&tab=partitions", (page) => table(page, "tbody tr", [0, 2, 4])],
  groups: ["groups", async (page) => (await table(page, "tbody tr", [0, 2])).map(([name, count]) => [name.replace(/(.)share$/, "$1"), count])],
  lags: ["group?id=classic", (page) => table(page, "table.lags tbody tr", [1, 2, 3])],
  members: ["group?id=consumer&tab=members", (page) => table(page, "tbody tr", [3, 2])],
  brokers: ["brokers", (page) => table(page, "tbody tr", [0, 1])],
  ...Object.fromEntries(GROUPS.map((group) => [`owners ${group}`, [`rebalances?search=${group}`, (page) => lastOwners(page, group)]])),
  feed: ["now?filter=order-", async (page) => (await table(page, "tr:not(.aborted):has(td.data)", [4]))],
};

withBrowser(async (newContext) => {
  const context = await newContext();
  const pages = {};
  for (const [name, [view]] of Object.entries(views)) {
    pages[name] = await context.newPage();
    await pages[name].goto(root + view);
  }
  await pages.feed.getByText(/Waiting for records|group /).first().waitFor();
  console.error(`history: ${await witness("happen")}`);
  for (const [name, [, read]] of Object.entries(views)) {
    await report(name, pages[name], () => eventually(async () => {
      const truth = await witness("truth", name);
      assert.ok(truth.length > 0);
      assert.deepEqual(sorted(await read(pages[name])), sorted(truth));
    }));
  }
  await report("a lost quorum", pages.brokers, async () => {
    await pages.members.goto(`${root}broker?id=2`);
    await witness("kill_others");
    await pages.topics.getByText("no active controller").waitFor();
    await eventually(async () => assert.deepEqual((await table(pages.brokers, "tbody tr", [1])).map(([state]) => state === "up"), [true, false, false]));
    await pages.members.getByRole("alert").filter({ hasNotText: "no active controller" }).waitFor();
    await witness("start_others");
    await pages.members.locator("table.settings").waitFor();
  });
});
