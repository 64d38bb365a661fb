// Starts and stops one cluster, and then as many as the argument says. See `measure` in __main__.py.
import { once } from "node:events";
import { start } from "../../../clients/node/index.js";

for (const count of [1, Number(process.argv[2])]) {
  const readyMs = [];
  while (readyMs.length < count) {
    const began = performance.now();
    const cluster = await start();
    readyMs.push(performance.now() - began);
    await cluster.stop();
  }
  console.log(JSON.stringify(readyMs));
  await once(process.stdin, "data");
}
process.stdin.destroy();
