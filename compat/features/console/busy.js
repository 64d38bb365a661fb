// Uses the console as a person does while a producer runs: types slowly, and double-clicks what changes something.
// An independent client then says what has happened in the cluster. Further arguments choose checks by their names.

const assert = require("node:assert");
const { root, rest, witness, eventually, withBrowser, report } = require("./browser.js");

const button = (scope, name) => scope.getByRole("button", { name, exact: true });
const see = (page, text) => page.getByText(text).first().waitFor();
const has = (expected, ...call) => eventually(async () => assert.deepEqual(await witness(...call), expected));
const dialog = (page) => page.getByRole("dialog");
const question = (page) => page.getByRole("alertdialog");
const openMenu = (page, title) => page.locator("summary", { hasText: title }).first().click();

// Waits until the page has been drawn again with new data. Its request for events comes after that.
async function refresh(page) {
  await page.waitForResponse(async (response) => response.url().includes("/api/polls/next") && /event: 0/.test(await response.text().catch(() => "")));
  await page.evaluate(() => new Promise((resolve) => globalThis.requestAnimationFrame(() => setTimeout(resolve))));
}

// Replaces the text of each field key by key, with a refresh of the page in the middle of the words.
async function type(page, ...entries) {
  const keys = async (field, text) => {
    await field.focus();
    await page.keyboard.press("End");
    await page.keyboard.type(text, { delay: 25 });
  };
  for (const [field, text] of entries) {
    await field.focus();
    await page.keyboard.press("Control+a");
    await page.keyboard.type(text.slice(0, (text.length + 1) >> 1), { delay: 25 });
  }
  await refresh(page);
  for (const [field, text] of entries) await keys(field, text.slice((text.length + 1) >> 1));
  for (const [field, text] of entries) assert.equal(await field.inputValue(), text);
}

// The second click comes after a fast answer to the first one, as a person's does.
async function doubleClick(target) {
  await target.click({ trial: true });
  const { x, y, width, height } = await target.boundingBox();
  const { mouse } = target.page();
  await mouse.move(x + width / 2, y + height / 2);
  for (const clickCount of [1, 2]) {
    await mouse.down({ clickCount });
    await mouse.up({ clickCount });
    await target.page().waitForTimeout(150);
  }
}

// A double click on `trigger` must only ask. `state` is what the witness reports before and after the answer.
async function destroy(page, trigger, answer, call, [before, after]) {
  await doubleClick(trigger);
  assert.deepEqual(await witness(...call), before, "the double click has answered the question");
  await doubleClick(button(question(page), answer));
  await has(after, ...call);
  await question(page).waitFor({ state: "detached" });
}

// Replays the flash of a new row, and returns the background colours that it goes through.
function coloursOfFlash(row) {
  const colour = () => globalThis.getComputedStyle(row).backgroundColor;
  row.classList.remove("new");
  const colours = new Set([colour()]);
  row.classList.add("new");
  const [flash] = row.getAnimations();
  for (let ms = 0; ms < 2000; ms += 100) {
    flash.currentTime = ms;
    colours.add(colour());
  }
  return [...colours];
}

const record = (name, ...fields) => JSON.stringify({ type: "record", name, fields: fields.map((field) => ({ name: field, type: "int", default: 0 })) });

const checks = {
  async "a setting is saved as typed"(page) {
    await page.goto(`${root}topic?name=busy&tab=settings`);
    await type(page, [page.getByLabel("retention.ms", { exact: true }), "86400000"]);
    await page.keyboard.press("Enter");
    await has("86400000", "setting", "busy", "retention.ms");
    await page.getByRole("row", { name: /^retention.ms/ }).getByText("Saved").waitFor();
    await doubleClick(button(page, "Use the default"));
    await has("604800000", "setting", "busy", "retention.ms");
  },
  async "a setting is not saved by Escape or by leaving it"(page) {
    await witness("create", "kept");
    await page.goto(`${root}topic?name=kept&tab=settings`);
    await page.getByLabel("retention.ms", { exact: true }).fill("60");
    await page.keyboard.press("Escape");
    await page.getByLabel("retention.bytes", { exact: true }).fill("1");
    await page.getByLabel("segment.ms", { exact: true }).fill("7200000");
    await page.keyboard.press("Enter");
    await has("7200000", "setting", "kept", "segment.ms");
    assert.deepEqual([await witness("setting", "kept", "retention.ms"), await witness("setting", "kept", "retention.bytes")], ["604800000", "-1"]);
  },
  async "partitions are set as typed"(page) {
    await page.goto(`${root}topic?name=busy`);
    await see(page, "2 partitions");
    await openMenu(page, "Change");
    await type(page, [page.getByLabel("Number of partitions"), "12"]);
    await destroy(page, button(page, "Set partitions"), "Add the partitions", ["partitions", "busy"], [2, 12]);
  },
  async "a new topic is created as typed, and shows its first record"(page) {
    await page.goto(`${root}topics`);
    await button(page, "New topic").click();
    const field = (label) => dialog(page).getByLabel(label);
    await type(page, [field("Name"), "fresh"], [field("Partitions"), "11"], [field("Settings"), "retention.ms=7200000"]);
    await doubleClick(button(page, "Create"));
    await has(11, "partitions", "fresh");
    await has("7200000", "setting", "fresh", "retention.ms");
    await page.getByRole("link", { name: "Topics", exact: true }).click();
    await page.getByPlaceholder("Find a topic").fill("fresher");
    await see(page, "No topic has this name.");
    await button(page, "New topic").click();
    await button(page, "Create").click();
    await has(1, "partitions", "fresher");
  },
  async "a first record appears, and is sent once"(page) {
    await witness("create", "first");
    await page.goto(`${root}topic?name=first`);
    await see(page, "There are no records here.");
    await button(page, "Produce").click();
    await page.getByLabel("Value", { exact: true }).fill("my first");
    await doubleClick(button(page, "Send"));
    await see(page, "Sent to");
    assert.deepEqual(await witness("values", "first"), ["my first"]);
    await button(page, "Close").click();
    await page.locator("table.records").getByText("my first").waitFor();
  },
  async "a draft survives refreshes and Escape"(page) {
    await page.goto(`${root}topic?name=busy&live=0&produce=1`);
    const value = page.getByLabel("Value", { exact: true });
    await type(page, [page.getByLabel("Key", { exact: true }), "typist"], [value, "typed slowly"]);
    await page.keyboard.press("Escape");
    await button(page, "Produce").click();
    assert.equal(await value.inputValue(), "typed slowly");
    await doubleClick(button(page, "Send"));
    await see(page, "Sent to");
    assert.deepEqual(await witness("values", "busy", "typist"), ["typed slowly"]);
  },
  async "an offset and a filter stay as typed, also across tabs"(page) {
    await page.goto(`${root}topic?name=busy&start=offset:0`);
    await type(page, [page.getByLabel("Offset", { exact: true }), "10"], [page.getByLabel("Filter"), "value.total>5"]);
    await page.waitForURL(/offset%3A10.*total%3E5/);
    for (const name of ["Partitions", "Records"]) await page.getByRole("link", { name, exact: true }).click();
    assert.equal(await page.getByLabel("Filter").inputValue(), "value.total>5");
  },
  async "emptying, recreating and deleting a topic wait for an answer"(page) {
    await witness("create", "doomed");
    await page.goto(`${root}topic?name=doomed`);
    for (const [trigger, answer] of [["Empty", "Delete all records"], ["Recreate", "Delete and create again"]]) {
      await witness("produce", "doomed", [trigger]);
      await see(page, "1 record");
      await openMenu(page, "Change");
      await destroy(page, button(page, trigger), answer, ["values", "doomed"], [[trigger], []]);
      await see(page, "There are no records here.");
    }
    await openMenu(page, "Change");
    await destroy(page, button(page, "Delete"), "Delete the topic", ["partitions", "doomed"], [1, 0]);
  },
  async "an internal topic needs its name"(page) {
    await witness("register", "kept-value", record("Kept"));
    await page.goto(`${root}topic?name=_schemas`);
    await see(page, "1 partition");
    await openMenu(page, "Change");
    await button(page, "Delete").click();
    await see(page, "all schemas of the Schema Registry");
    await type(page, [question(page).getByRole("textbox"), "_schemas"]);
    await button(page, "Delete the topic").click({ trial: true });
    await question(page).getByRole("textbox").press("Backspace");
    await eventually(async () => assert.ok(await button(page, "Delete the topic").isDisabled()));
  },
  async "a shift is made once, and its preview is never stale"(page) {
    await witness("create", "shifted");
    await witness("produce", "shifted", [..."0123456789"]);
    await witness("commit", "shifter", "shifted", 9);
    await witness("commit", "shifter", "busy", 0);
    await page.goto(`${root}group?id=shifter&reset=1`);
    await dialog(page).getByLabel("Position").selectOption("by");
    await type(page, [dialog(page).getByLabel("Topic"), "shifted"], [dialog(page).getByLabel("Number"), "-2"]);
    await dialog(page).getByRole("row", { name: "0 9 7" }).waitFor();
    await doubleClick(button(page, "Reset"));
    await see(page, "The offsets are reset.");
    await dialog(page).getByLabel("Number").press("Enter");
    await dialog(page).getByLabel("Position").selectOption("time");
    await dialog(page).getByRole("table").waitFor({ state: "detached" });
    assert.deepEqual(await witness("committed", "shifter"), { busy: 0, shifted: 7 });
  },
  async "a refresh changes no field of a begun draft"(page) {
    await witness("create", "second");
    await witness("commit", "widening", "second", 0);
    await page.goto(`${root}group?id=widening&reset=1`);
    await dialog(page).getByLabel("Position").selectOption("latest");
    await witness("commit", "widening", "busy", 0);
    await page.locator("table.lags").getByText("busy").waitFor();
    assert.equal(await dialog(page).getByLabel("Topic").inputValue(), "second");
  },
  async "forgetting offsets and deleting a group wait for an answer"(page) {
    await witness("create", "read");
    for (const topic of ["busy", "read"]) await witness("commit", "gone", topic, 0);
    await page.goto(`${root}group?id=gone`);
    await see(page, "0 members");
    await openMenu(page, "Change");
    await destroy(page, button(page, "Delete offsets in read"), "Delete the offsets", ["committed", "gone"], [{ busy: 0, read: 0 }, { busy: 0 }]);
    await openMenu(page, "Change");
    await destroy(page, button(page, "Delete the group"), "Delete the group", ["committed", "gone"], [{ busy: 0 }, {}]);
  },
  async "a subject is registered once, and deleted after an answer"(page) {
    await witness("register", "twice-value", record("Twice"));
    await witness("register", "twice-value", record("Twice", "a"));
    await page.goto(`${root}schemas?create=1`);
    await page.getByLabel("Subject", { exact: true }).pressSequentially("twice-value", { delay: 25 });
    await page.getByLabel("Schema", { exact: true }).fill(record("Twice", "b"));
    await page.getByLabel("Subject", { exact: true }).press("Enter");
    await see(page, "exists already");
    await page.getByLabel("Subject", { exact: true }).fill("once-value");
    await doubleClick(button(page, "Register"));
    await has([1], "versions", "once-value");
    await page.goto(`${root}schema?subject=twice-value&version=1&create=1`);
    await see(page, "This is version 1");
    await page.keyboard.press("Escape");
    await page.getByLabel("Compatibility").selectOption("NONE");
    await doubleClick(button(page, "Save"));
    await has("NONE", "level", "twice-value");
    await destroy(page, button(page, "Delete"), "Delete the subject", ["versions", "twice-value"], [[1, 2], []]);
  },
  async "an ACL is created as typed, and deleted after an answer"(page) {
    await page.goto(`${root}acls?create=1`);
    const name = dialog(page).getByRole("textbox", { name: "Name" });
    await type(page, [dialog(page).getByLabel("Principal"), "User:alice"], [name, "ord*"]);
    for (const operation of ["read", "write"]) await dialog(page).getByRole("checkbox", { name: operation }).check();
    await doubleClick(button(page, "Create"));
    assert.deepEqual(await witness("acls"), [], "a literal ord* allows nothing");
    await dialog(page).getByRole("alert").waitFor();
    await name.fill("orders");
    await doubleClick(button(page, "Create"));
    const both = ["User:alice READ orders", "User:alice WRITE orders"];
    await has(both, "acls");
    await destroy(page, button(page.getByRole("row", { name: /read/ }), "Delete"), "Delete the ACL", ["acls"], [both, both.slice(1)]);
  },
  async "a copy is sent once, and shows its outcome despite Escape"(page) {
    for (const topic of ["letters", "retried"]) await witness("create", topic);
    await witness("produce", "letters", ["a", "b"]);
    await page.goto(`${root}topic?name=letters&copy=view`);
    await page.getByLabel("To topic").pressSequentially("retried", { delay: 25 });
    await doubleClick(button(page, "Preview"));
    await see(page, "2 committed records would be sent");
    await witness("hold", "retried");
    await doubleClick(button(page, "Send"));
    for (let time = 0; time < 3; time++) await page.keyboard.press("Escape");
    await witness("release");
    await see(page, "2 committed records sent");
    assert.deepEqual(await witness("values", "retried"), ["a", "b"]);
  },
  async "a refusal comes before the write, with its way out"(page) {
    await witness("create", "typed");
    await witness("register", "typed-value", '"long"');
    await page.goto(`${root}topic?name=typed&produce=1`);
    await page.getByLabel("Format of the value").selectOption("text");
    await page.getByLabel("Value", { exact: true }).fill("tea");
    await doubleClick(button(page, "Send"));
    await see(page, "does not fit the schema");
    assert.deepEqual(await witness("values", "typed"), []);
    await doubleClick(button(page, "Send anyway"));
    await see(page, "Sent to");
    assert.deepEqual(await witness("values", "typed"), ["tea"]);
  },
  async "a live list follows a recreated topic"(page) {
    await witness("create", "rerun");
    await witness("produce", "rerun", ["old 1", "old 2"]);
    await page.goto(`${root}topic?name=rerun&live=1`);
    await see(page, "old 2");
    await witness("recreate", "rerun", ["new 1", "new 2"]);
    await eventually(async () => assert.deepEqual(await page.locator(".shown").allTextContents(), ["new 2", "new 1"]));
  },
  async "the feed loses nothing unmarked: recreation, a pause, another page"(page) {
    await witness("create", "fed");
    await page.goto(`${root}now?filter=fed-`);
    await see(page, /Waiting for records|topic |group /); // the other checks have events too
    await witness("produce", "fed", ["fed-old"]);
    await see(page, "fed-old");
    await witness("recreate", "fed", ["fed-new"]);
    await see(page, "fed-new");
    await button(page, "Pause").click();
    await witness("produce", "fed", ["fed-paused"]);
    await button(page, "Go on").click();
    await see(page, "fed-paused");
    await page.getByRole("link", { name: "fed-0 @1" }).click();
    await see(page, "Send again");
    await page.goBack();
    await see(page, "fed-paused");
    await see(page, "was not watching");
    const long = `fed-${"STATE-STORE-".repeat(16)}`;
    await witness("create", long);
    await witness("produce", long, ["fed-visible"]);
    const { x, width } = await page.getByText("fed-visible").boundingBox();
    assert.ok(x + width < page.viewportSize().width, "a long topic name has pushed the value out of the window");
  },
  async "a live filter finds one early match in a flood"(page) {
    await witness("create", "flood");
    await page.goto(`${root}topic?name=flood&live=1&filter=needle`);
    await see(page, "No record matches the filter.");
    await witness("produce", "flood", ["a needle", ...Array(30000).fill("hay")]);
    await see(page, "a needle");
    await see(page, "1 record matches");
  },
  async "a row flashes only when it arrives, and shows its letters"(page) {
    await witness("create", "flashing");
    await page.goto(`${root}topic?name=flashing`);
    await see(page, "There are no records here.");
    await witness("produce", "flashing", Array(150).fill('{"name": "M\\u00fcller"}'));
    await see(page, "1 to 100 of 150");
    await page.waitForFunction(() => globalThis.document.querySelector(".new") && !globalThis.document.getAnimations().length);
    const colours = await page.locator(".new").first().evaluate(coloursOfFlash);
    assert.equal(colours.length, 2, `each change of colour repaints the table: ${colours}`);
    await button(page, "Next").first().click();
    await see(page, "101 to 150 of 150");
    assert.equal(await page.locator(".new").count(), 0);
    await page.getByText('{"name": "Müller"}').first().click();
    await page.locator(".record").getByText('"Müller"').waitFor();
  },
  async "a live list frees the rows that have left its page"(page) {
    await witness("create", "passing");
    await page.goto(`${root}topic?name=passing`);
    await see(page, "There are no records here.");
    // Each round leaves some rows of the one before on the page.
    for (let round = 0; round < 7; round++) {
      await witness("produce", "passing", Array(60).fill(`round ${round}`));
      await see(page, `round ${round}`);
      if (round === 3) await page.evaluate(() => void (globalThis.passed = new WeakRef(globalThis.document.querySelector("tr[data-record]"))));
    }
    await eventually(async () => {
      await page.requestGC();
      assert.ok(await page.evaluate(() => !globalThis.passed.deref()), "a row that is long gone is still in memory");
    });
  },
  async "a deleted subject and a missing version are named"(page) {
    await witness("register", "linked-value", record("Linked"));
    await page.goto(`${root}schema?subject=linked-value&version=7`);
    await see(page, "There is no version 7");
    const { id } = await (await fetch(new URL("/api/registry/subjects/linked-value/versions/1", root))).json();
    await fetch(new URL("/api/registry/subjects/linked-value", root), { method: "DELETE", headers: { "Content-Type": "application/json" } });
    await see(page, "There is no subject linked-value");
    await page.goto(`${root}schemas?schema=${id}`);
    await see(page, "been deleted");
  },
  // This check is the last one, because it leaves its page offline.
  async "a lost connection and an invalid export are explained"(page) {
    await page.goto(`${root}topic?name=busy&filter=${encodeURIComponent("value.id <> 1")}`);
    await openMenu(page, "Export");
    await page.getByText("CSV").click();
    await page.locator(".menu .problem").waitFor();
    await page.goto(`${root}topic?name=busy&live=0&produce=1`);
    await page.getByLabel("Value", { exact: true }).fill("in doubt");
    await page.context().setOffline(true);
    await button(page, "Send").click();
    await see(page, "may or may not have been done");
    await see(page, "This page is not up to date");
  },
};

// The checks mostly wait, as a person does, so several run at once. Each has topics and groups of its own.
const LANES = 4;

withBrowser(async (newContext) => {
  const waiting = Object.entries(checks).filter(([name]) => !rest.length || rest.some((word) => name.includes(word)));
  await Promise.all(Array.from({ length: LANES }, async () => {
    const page = await (await newContext()).newPage();
    while (waiting.length) {
      const [name, check] = waiting.shift();
      await report(name, page, () => check(page));
    }
  }));
});
