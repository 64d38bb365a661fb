// Saves a screenshot of every page, light and dark, and the guide's picture. It waits until the charts have some history.

const { root, folder, withBrowser } = require("./browser.js");

const HISTORY_MS = 60000;
const VIEWS = {
  topics: "topics",
  "new-topic": "topics?create=1",
  records: "topic?name=orders",
  produce: "topic?name=orders&produce=1",
  copy: "topic?name=orders&copy=view",
  partitions: "topic?name=orders&tab=partitions",
  "topic-groups": "topic?name=orders&tab=groups",
  settings: "topic?name=orders&tab=settings",
  groups: "groups",
  members: "group?id=billing&tab=members",
  reset: "group?id=billing&reset=1",
  schemas: "schemas",
  schema: "schema?subject=invoices-value&compare=1",
  "new-version": "schema?subject=invoices-value&create=1",
  brokers: "brokers",
  broker: "broker?id=2",
  acls: "acls",
  "new-acl": "acls?create=1",
  now: "now",
  rebalances: "rebalances",
  connections: "connections",
};

async function save(page, name) {
  for (const colorScheme of ["dark", "light"]) {
    await page.emulateMedia({ colorScheme });
    await page.screenshot({ path: `${folder}/${name}-${colorScheme}.png`, animations: "disabled" });
  }
}

withBrowser(async (newContext) => {
  const context = await newContext({ viewport: { width: 1280, height: 720 } });
  const [guide, group, page] = [await context.newPage(), await context.newPage(), await context.newPage()];
  await guide.goto(`${root}topic?name=orders&filter=value.total>100&columns=value.total`);
  await group.goto(`${root}group?id=billing`);
  const history = page.waitForTimeout(HISTORY_MS);
  for (const [name, view] of Object.entries(VIEWS)) {
    await page.goto(root + view);
    await page.waitForTimeout(1500);
    await save(page, name);
  }
  await history;
  await save(group, "group");
  await guide.locator("tbody").evaluate((body) => body.rows[1].click());
  await guide.locator(".record").waitFor();
  await save(guide, "guide");
  await guide.locator("summary", { hasText: "Change" }).click();
  await guide.getByRole("button", { name: "Recreate" }).click();
  await save(guide, "confirmation");
});
