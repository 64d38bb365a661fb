import "klamm/node-test";
import { after, test } from "node:test";
import { start } from "klamm";

const cluster = await start({ topics: ["late"], startTimeout: 300_000 });
after(() => cluster.stop());

test("parent", (t) => t.test("child", { timeout: 100 }, () => cluster.records("late", { count: 1, timeout: 60_000 })));
