// Only compiled: what the types accept and refuse.
import { attach, start, type Options } from "klamm";
import "klamm/node-test";

await using cluster = await start({ brokers: 3, settings: { "num.partitions": 3 }, registry: true });
await using fault = await cluster.fault("hold", { api: ["Produce"], clientId: "billing-*" });
const hits: number = (await cluster.wait({ fault })).hits;
const value: Buffer | null = (await cluster.records("orders", { partition: hits }))[0].value;
const options: Options = { topics: ["orders"] };
const names: readonly string[] | undefined = options.topics;
await start({ ...options, ownProcess: true });
await start(options);
await attach(cluster.controlUrl);
await using billing = await cluster.run(async (signal) => signal.aborted && names);
const status: number | null = await (await cluster.run(["node", "billing.js"], { env: process.env })).wait();
const [invoice] = await cluster.records<{ cents: number }>("invoices", { decode: "json", where: ({ value }) => value.cents > 0 });
await cluster.produce("orders", { key: status, value: invoice.value.cents, headers: invoice.headers });

// @ts-expect-error: the fields of a JSON value belong in `value`
await cluster.produce("orders", { cups: 2 });
// @ts-expect-error: an unknown option
await start({ broker: value });
// @ts-expect-error: an unknown action
await cluster.fault("loose_response");
// @ts-expect-error: a lag needs a group
await cluster.wait({ lag: 0 });
