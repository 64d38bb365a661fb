// Uses each feature of the console once. Prints a line of JSON for each. Saves a screenshot if it fails, or with `looks`.
// A line with `do` asks the caller for a step of a transactional producer, and one with `mistake` for a producer per message.
// node features.js CONSOLE-URL CHROMIUM FOLDER [looks]

const http = require("node:http");
const assert = require("node:assert");
const { chromium } = require("playwright-core");

const [console_, executablePath, folder, looks] = process.argv.slice(2);
const HTML = "<img src=x onerror=document.title='markup'>";
const FLAGS = ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"];
const AS_IN_COMPOSE = "--host-resolver-rules=MAP kafka 127.0.0.1";

async function post(path, body) {
  const headers = { "Content-Type": "application/json" };
  const response = await fetch(new URL(`/api/${path}`, console_), { method: "POST", headers, body: JSON.stringify(body) });
  if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
  return response.json();
}

const get = async (path) => (await fetch(new URL(`/api/${path}`, console_))).json();
const transaction = (step) => console.log(JSON.stringify({ do: step }));
const button = (page, name) => page.getByRole("button", { name, exact: true });

async function anotherWindow(page, view) {
  const [other] = await Promise.all([page.waitForEvent("popup"), page.evaluate((url) => void open(url), console_ + view)]);
  return other;
}

// A reverse proxy that serves klamm under /tools/kafka/, and nothing else.
async function startProxy() {
  const proxy = http.createServer((request, response) => {
    const path = /^\/tools\/kafka(\/.*)/.exec(request.url)?.[1];
    if (!path) return response.writeHead(404).end();
    const { hostname, port } = new URL(console_);
    const passed = http.request({ hostname, port, path, method: request.method, headers: request.headers }, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode, answer.headers)),
    );
    return request.pipe(passed.on("error", () => response.destroy()));
  });
  await new Promise((resolve) => proxy.listen(0, "127.0.0.1", resolve).unref());
  return `http://kafka:${proxy.address().port}/tools/kafka/`;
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
    await see("the original bytes");
    await page.getByLabel("Value", { exact: true }).fill("sent again");
    await page.getByRole("button", { name: "Send", exact: true }).click();
    await see("Sent to partition");
    await page.getByRole("button", { name: "Close" }).click();
    await page.goto(`${console_}topic?name=orders&filter=again`);
    await see("sent again");
  },
  async "copy: send filtered records to another topic, after a preview"(page, see) {
    await post("topics", { name: "retries", partitions: 3 });
    await page.goto(`${console_}topic?name=orders&filter=${encodeURIComponent("value.id<4")}`);
    await button(page, "Send to…").click();
    await page.getByLabel("To topic").fill("retries");
    await button(page, "Preview").click();
    await see("4 committed records would be sent");
    await button(page, "Send").click();
    await see("4 committed records sent");
    await button(page, "Close").click();
    await page.getByText('{"id": 2,').click();
    await button(page, "Send to topic…").click();
    await page.getByLabel("To topic").fill("retries");
    await button(page, "Preview").click();
    await see("1 committed record would be sent");
    assert.equal((await get("records?topic=retries")).records.length, 4);
  },
  async "copy: send the rest after a refusal"(page, see) {
    await post("topics", { name: "narrow", partitions: 1 });
    await post("topic/settings", { name: "narrow", settings: { "max.message.bytes": "10" } });
    await page.goto(`${console_}topic?name=orders&filter=${encodeURIComponent("value.id<4")}`);
    await button(page, "Send to…").click();
    await page.getByLabel("To topic").fill("narrow");
    await button(page, "Preview").click();
    await see("4 committed records would be sent");
    await button(page, "Send").click();
    await see("0 committed records sent");
    await post("topic/settings", { name: "narrow", settings: { "max.message.bytes": "100000" } });
    await button(page, "Preview the rest").click();
    await see("4 committed records would be sent");
    await button(page, "Send").click();
    await see("4 committed records sent");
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
    await see("This is version 2");
    await page.getByLabel("Schema", { exact: true }).fill(schema(ID, { name: "age", type: "int" }).schema);
    await see("Not compatible");
    await page.getByLabel("Schema", { exact: true }).fill(schema(NAME).schema);
    await page.getByText("Compatible", { exact: true }).waitFor();
  },
  async "copy: the view as a command"(page, see) {
    await page.goto(`${console_}topic?name=orders&start=oldest`);
    await page.locator(".bar summary", { hasText: "Copy as" }).click();
    await see("kafka-console-consumer.sh --bootstrap-server");
    await see("curl '");
  },
  async "decoders: another one for the values, also in an open record"(page, see) {
    await post("topics", { name: "doubles" });
    await post("records", { topic: "doubles", value: { format: "hex", text: "4004000000000000" } });
    await page.goto(`${console_}topic?name=doubles&record=0.0`);
    await see("4612811918334230528");
    await page.getByLabel("Decoder of the value").selectOption("double");
    await page.locator(".record pre", { hasText: /^2\.5$/ }).waitFor();
    await page.locator(".shown", { hasText: /^2\.5$/ }).waitFor();
  },
  async "produce: a new record starts with the topic's schema"(page, see) {
    await post("topics", { name: "users" });
    await page.goto(`${console_}topic?name=users&produce=1`);
    const value = page.getByLabel("Value", { exact: true });
    assert.deepEqual(Object.keys(JSON.parse(await value.inputValue())), ["id", "name"]);
    await value.fill('{"id": 9007199254740993, "name": "Eva"}');
    await page.getByRole("dialog").locator("summary", { hasText: "Copy as" }).click();
    await see('producer.produce("users", key=None, value=b"\\x00');
    await button(page, "Send").click();
    await page.getByRole("link", { name: "partition 0 at offset 0" }).click();
    await see("avro, ");
    await page.locator(".json-number", { hasText: "9007199254740993" }).waitFor();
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
  async "json: folds, exact numbers, and a large value in parts"(page, see) {
    await post("topics", { name: "large" });
    const rows = JSON.stringify(Array.from({ length: 20000 }, (_, n) => ({ n })));
    await post("records", { topic: "large", value: `{"total": 12345678901234567890.10, "inner": {"a": true}, "rows": ${rows}}` });
    await page.goto(`${console_}topic?name=large&record=0.0`);
    await page.locator(".json-number", { hasText: /^12345678901234567890\.10$/ }).waitFor();
    await see("19,800 more items");
    assert.ok((await page.locator(".json *").count()) < 3000);
    await button(page, 'Fold "rows"').click();
    await see("20,000 items");
  },
  async "columns: fields, kept in the address"(page) {
    await page.goto(`${console_}topic?name=orders&filter=value.id=7`);
    await page.locator("summary", { hasText: "Columns" }).click();
    await page.getByLabel("value.name").check();
    await page.waitForURL(/columns=value.name/);
    await page.reload();
    await page.locator("td.field", { hasText: /^Ann$/ }).waitFor();
  },
  async "link: an open record that is not among the newest"(page, see) {
    const [{ partition, offset }] = (await get("records?topic=orders&filter=value.id=7")).records;
    await page.goto(`${console_}topic?name=orders&record=${partition}.${offset}`);
    await see("This record is not in the list below");
    await page.locator(".apart .json").getByText('"id": 7,').waitFor();
  },
  async "transactions: open ones are marked until they end"(page, see) {
    await post("topics", { name: "payments" });
    const now = await anotherWindow(page, "now");
    await now.getByText("Waiting for records").waitFor();
    transaction("begin");
    await now.getByText("open transaction").waitFor();
    await page.goto(`${console_}topic?name=payments&record=0.0`);
    await see("do not get it yet");
    await page.locator("tr.pending").waitFor();
    transaction("abort");
    await see("was aborted");
    await page.locator("tr.aborted").getByText("aborted").waitFor();
    await now.locator("tr.aborted").getByText("aborted").waitFor();
  },
  async "windows: six are live, and a record still opens"(page, see) {
    await post("topics", { name: "windows" });
    await page.goto(`${console_}topic?name=windows&live=1`);
    const pages = [page];
    while (pages.length < 6) pages.push(await anotherWindow(page, "topic?name=windows&live=1"));
    for (const each of pages) await each.getByText("There are no records here.").waitFor();
    await post("records", { topic: "windows", value: "for all" });
    for (const each of pages) await each.getByText("for all").waitFor();
    await page.getByText("for all").click();
    await see("Send again");
  },
  async "proxy: under a name and a path, with links, downloads and commands"(page, see) {
    const root = await startProxy();
    await page.goto(root);
    await page.getByRole("link", { name: "windows" }).click();
    await page.getByText("for all").click();
    await page.waitForURL(`${root}console/topic?name=windows&record=0.0`);
    await page.goto(`${root}console/topic/?name=windows&record=0.0`);
    await see("Send again");
    await page.locator("summary", { hasText: "Copy as" }).click();
    await button(page, "curl").click();
    await page.locator("summary", { hasText: "Export" }).click();
    const [download] = await Promise.all([page.waitForEvent("download"), button(page, "CSV").click()]);
    assert.match(require("node:fs").readFileSync(await download.path(), "utf8"), /for all/);
    await page.getByLabel("Filter").press("Control+v");
    assert.equal(await page.getByLabel("Filter").inputValue(), `curl '${root}api/records?topic=windows&start=newest'`);
  },
  async "brokers: nodes, and settings with their sources"(page, see) {
    await page.goto(`${console_}brokers`);
    await see("active controller");
    await page.getByRole("link", { name: "Broker 1" }).click();
    await page.getByRole("row", { name: /^broker.rack .* east set at the start/ }).waitFor();
  },
  async "acls: create, find and delete"(page, see) {
    await page.goto(`${console_}acls`);
    await see("There are no ACLs yet.");
    await button(page, "New ACL").click();
    const dialog = page.getByRole("dialog");
    await dialog.getByLabel("Principal").fill(HTML);
    await dialog.getByRole("combobox", { name: "Match" }).selectOption("PREFIXED");
    await dialog.getByRole("textbox", { name: "Name" }).fill("ord");
    for (const name of ["read", "write"]) await dialog.getByRole("checkbox", { name }).check();
    await button(page, "Create").click();
    const row = page.getByRole("row", { name: `User:${HTML} allow write topic ord` });
    await row.waitFor();
    await page.goto(`${console_}acls?resource=orders`);
    await row.getByRole("button", { name: "Delete" }).click();
    await button(page, "Delete the ACL").click();
    await row.waitFor({ state: "detached" });
    assert.deepEqual((await get("acls")).acls.map((acl) => acl.operation), ["READ"]);
  },
  async "observations: hidden until a client makes a mistake"(page, see) {
    await page.goto(`${console_}topics`);
    await see("doubles");
    const section = page.getByRole("region", { name: "Observations" });
    assert.deepEqual([await get("observations"), await section.count()], [{ observations: [] }, 0]);
    console.log(JSON.stringify({ mistake: HTML }));
    await section.getByText(`10 producers of client ${HTML} have connected`).waitFor();
  },
  async "empty: after a question"(page, see) {
    await page.goto(`${console_}topic?name=orders`);
    await page.locator(".head summary", { hasText: "Change" }).click();
    await page.getByRole("button", { name: "Empty" }).click();
    await page.getByRole("button", { name: "Delete all records" }).click();
    await see("There are no records here.");
  },
};

const LOOKS = [
  ["dark", { colorScheme: "dark" }],
  ["narrow", { viewport: { width: 390, height: 800 } }],
];

async function main() {
  const browser = await chromium.launch({ executablePath, args: [...FLAGS, AS_IN_COMPOSE] });
  let number = 0;
  let result;
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 } });
  context.setDefaultTimeout(60000);
  context.on("weberror", (event) => (result.error = `error in the page: ${event.error().message}`));
  let failedRequests;
  context.on("requestfailed", (request) => failedRequests.push(`${request.url()}: ${request.failure().errorText}`));
  const page = await context.newPage(); // one for all features, as each new one starts a process
  for (const [name, use] of Object.entries(features)) {
    const begun = Date.now();
    result = { name };
    failedRequests = [];
    try {
      await use(page, (text) => page.getByText(text).first().waitFor());
    } catch (error) {
      result.error = [error.message, ...failedRequests].join("\n");
    }
    const file = `${folder}/${String(++number).padStart(2, "0")}-${name.split(/[:, ]/)[0]}`;
    if (looks || result.error) await page.screenshot({ path: `${file}.png` });
    for (const [look, options] of looks ? LOOKS : []) {
      const other = await browser.newContext({ viewport: { width: 1280, height: 800 }, ...options });
      const copy = await other.newPage();
      await copy.goto(page.url());
      await copy.waitForTimeout(700); // only for the picture
      await copy.screenshot({ path: `${file}-${look}.png` });
      await other.close();
    }
    for (const other of context.pages()) if (other !== page) await other.close();
    console.log(JSON.stringify({ ...result, ms: Date.now() - begun }));
  }
  await browser.close();
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
