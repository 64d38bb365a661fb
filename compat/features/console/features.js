// Uses each feature of the console once. Prints a line of JSON for each, and saves a screenshot.
// node features.js CONSOLE-URL CHROMIUM FOLDER [looks]

const { chromium } = require("playwright-core");

const [console_, executablePath, folder, looks] = process.argv.slice(2);
const HTML = "<img src=x onerror=document.title='markup'>";
const FLAGS = ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"];

async function post(path, body) {
  const headers = { "Content-Type": "application/json" };
  const response = await fetch(new URL(`/api/${path}`, console_), { method: "POST", headers, body: JSON.stringify(body) });
  if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
  return response.json();
}

const schema = (...fields) => ({ schema: JSON.stringify({ type: "record", name: "User", fields }) });
const ID = { name: "id", type: "long" };
const NAME = { name: "name", type: "string", default: "" };

// Each function gets a page and looks for what a user would see. `see` waits for a text.
const features = {
  async "topics: create one, and see it with its size"(page, see) {
    await page.goto(`${console_}topics`);
    await page.getByRole("button", { name: "New topic" }).click();
    await page.getByLabel("Name").fill("orders");
    await page.getByLabel("Partitions").fill("2");
    await page.getByRole("button", { name: "Create" }).click();
    await see("There are no records here.");
    await post("records", { topic: "orders", key: "k{{n}}", value: '{"id": {{n}}, "name": "Ann"}', copies: 500 });
    await page.getByRole("link", { name: "Topics", exact: true }).click();
    await see("500");
  },
  async "records: newest first, decoded, raw bytes one click away"(page, see) {
    await page.goto(`${console_}topic?name=orders`);
    await page.getByText('{"id": 499, "name": "Ann"}').click();
    await see('"id": 499,');
    await page.getByRole("button", { name: "Bytes" }).click();
    await see("7b 22 69 64");
  },
  async "filter: the whole topic, on the server"(page, see) {
    await page.goto(`${console_}topic?name=orders`);
    await page.getByLabel("Filter").fill("value.id=7");
    await see('{"id": 7, "name": "Ann"}');
    await page.waitForFunction(() => document.querySelectorAll("table.records tbody tr").length === 1);
    await page.waitForURL(/filter=value.id%3D7/);
  },
  async "live: new records appear"(page, see) {
    await page.goto(`${console_}topic?name=orders&live=1`);
    await see('{"id": 499, "name": "Ann"}');
    await post("records", { topic: "orders", value: "just arrived" });
    await see("just arrived");
  },
  async "produce: send an existing record again, edited"(page, see) {
    await page.goto(`${console_}topic?name=orders&filter=just&record=`);
    await page.getByText("just arrived").click();
    await page.getByRole("button", { name: "Send again" }).click();
    await page.getByLabel("Value", { exact: true }).fill("sent again");
    await page.getByRole("button", { name: "Send", exact: true }).click();
    await see("Sent");
    await page.getByRole("button", { name: "Close" }).click();
    await page.goto(`${console_}topic?name=orders&filter=again`);
    await see("sent again");
  },
  async "groups: lag, and offsets reset with the present ones shown"(page, see) {
    await post("group/offsets", { group: "billing", topic: "orders", to: "latest" });
    await page.goto(`${console_}groups`);
    await page.getByRole("link", { name: "billing" }).click();
    await see("lag 0");
    await page.getByRole("button", { name: "Reset offsets" }).click();
    await see("New");
    await page.getByRole("button", { name: "Reset", exact: true }).click();
    await see("The offsets are reset.");
    await page.getByRole("button", { name: "Close" }).click();
    await see("lag 502");
  },
  async "schemas: versions compared, a new one checked while typing"(page, see) {
    await post("registry/subjects/users-value/versions", schema(ID));
    await post("registry/subjects/users-value/versions", schema(ID, NAME));
    await page.goto(`${console_}schemas`);
    await page.getByRole("link", { name: "users-value" }).click();
    await page.getByLabel("Compare").selectOption("1");
    await page.locator(".added", { hasText: '"name": "name"' }).waitFor();
    await page.getByRole("button", { name: "New version" }).click();
    await see("Compatible");
    await page.getByLabel("Schema", { exact: true }).fill(schema(ID, { name: "age", type: "int" }).schema);
    await see("Not compatible");
  },
  async "copy: the view as a command"(page, see) {
    await page.goto(`${console_}topic?name=orders&filter=value.id=7`);
    await page.locator(".bar summary", { hasText: "Copy as" }).click();
    await see("kafka-console-consumer.sh --bootstrap-server");
    await see("curl '");
  },
  async "everything, now: a record as it is appended"(page, see) {
    await page.goto(`${console_}now`);
    await see("Waiting for records");
    await post("records", { topic: "orders", key: "now", value: "as it happens" });
    await see("as it happens");
  },
  async "rebalances: who joined, and who is waited for"(page, see) {
    await page.goto(`${console_}rebalances`);
    await see("first joins");
    await see("not complete");
  },
  async "blocked: a member that waits for another one"(page, see) {
    await page.goto(`${console_}connections`);
    await see("first to rejoin group readers");
  },
  async "markup in names, keys and headers stays text"(page, see) {
    await post("records", { topic: "orders", key: HTML, value: HTML, headers: [[HTML, HTML]] });
    await post("group/offsets", { group: HTML, topic: "orders", to: "latest" });
    for (const view of ["topic?name=orders&filter=onerror", "groups", `group?id=${encodeURIComponent(HTML)}`]) {
      await page.goto(console_ + view);
      await see(HTML);
      if ((await page.locator("img").count()) || (await page.title()) === "markup") throw new Error(`markup in ${view}`);
    }
  },
  async "empty: with two clicks"(page, see) {
    await page.goto(`${console_}topic?name=orders`);
    await page.locator(".head summary", { hasText: "Change" }).click();
    await page.getByRole("button", { name: "Empty" }).click();
    await page.getByRole("button", { name: "Delete all records?" }).click();
    await see("There are no records here.");
  },
};

const LOOKS = [
  ["dark", { colorScheme: "dark" }],
  ["narrow", { viewport: { width: 390, height: 800 } }],
];

async function main() {
  const browser = await chromium.launch({ executablePath, args: FLAGS });
  let number = 0;
  for (const [name, use] of Object.entries(features)) {
    const result = { name };
    const context = await browser.newContext({ viewport: { width: 1280, height: 800 } });
    const page = await context.newPage();
    page.setDefaultTimeout(20000);
    page.on("pageerror", (error) => (result.error = `error in the page: ${error.message}`));
    try {
      await use(page, (text) => page.getByText(text).first().waitFor());
    } catch (error) {
      result.error = error.message;
    }
    const file = `${folder}/${String(++number).padStart(2, "0")}-${name.split(/[:, ]/)[0]}`;
    await page.screenshot({ path: `${file}.png` });
    for (const [look, options] of looks ? LOOKS : []) {
      const other = await browser.newContext({ viewport: { width: 1280, height: 800 }, ...options });
      const copy = await other.newPage();
      await copy.goto(page.url());
      await copy.waitForTimeout(700); // only for the picture
      await copy.screenshot({ path: `${file}-${look}.png` });
      await other.close();
    }
    await context.close();
    console.log(JSON.stringify(result));
  }
  await browser.close();
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
