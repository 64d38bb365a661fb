// Only compiled: what the types accept and refuse.
import { start } from "klamm";
import "klamm/node-test";

await using cluster = await start({ brokers: 3, settings: { "num.partitions": 3 }, registry: true });
await using fault = await cluster.fault("hold", { api: ["Produce"], clientId: "billing-*" });
const hits: number = (await cluster.wait({ fault })).hits;
const value: Buffer | null = (await cluster.records("orders", { partition: hits }))[0].value;

// @ts-expect-error: an unknown option
await start({ broker: value });
// @ts-expect-error: an unknown action
await cluster.fault("loose_response");
// @ts-expect-error: a lag needs a group
await cluster.wait({ lag: 0 });
