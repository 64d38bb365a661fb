// Pauses, isolations, relocations and certificates.
import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import { test } from "node:test";
import { attach, start } from "klamm";
import { watcherOf } from "../lib/watcher.js";

const slow = { timeout: 60_000 };

test("only the failures of a test end with it", async (t) => {
  const cluster = await start({ brokers: 3, secure: "tls", startTimeout: 300_000 });
  t.after(() => cluster.stop());
  const paused = await cluster.node(3, "pause", { failover: false, ...slow });
  assert.deepEqual(paused, { id: 3, isRunning: true, state: "paused", hasFailedOver: false });
  const running = watcherOf().begin(() => undefined);
  await cluster.rotateCertificates({ expired: true, ...slow });
  await cluster.node(2, "isolate", { failover: false, ...slow });
  assert.deepEqual(await watcherOf().end(running, "passed"), {});
  assert.deepEqual(await cluster.recover(slow), { nodes: [3], hasReplacedCertificate: false });
});

test("the addresses follow a relocation", async (t) => {
  const cluster = await start({ topics: ["jobs"], groups: [{ name: "workers", type: "share" }], startTimeout: 300_000 });
  t.after(() => cluster.stop());
  const before = cluster.bootstrapServers;
  await cluster.control("node", { id: 1, do: "relocate", ...slow });
  const { bootstrapServers, brokers, nodes, clientConfig, clientProperties } = cluster;
  assert.notEqual(bootstrapServers, before);
  const others = [brokers[0], nodes[0].address, clientConfig["bootstrap.servers"], clientProperties["bootstrap.servers"]];
  assert.deepEqual(new Set(others), new Set([bootstrapServers]));
  const [host, port] = bootstrapServers.split(":");
  const socket = net.connect(Number(port), host);
  await once(socket, "connect");
  socket.destroy();
  await assert.rejects(cluster.seek("workers", { topic: "jobs", to: "earliest", type: "classic", ...slow }), { status: 409 });
});

test("each start of a command gets addresses that work", async (t) => {
  const cluster = await start({ brokers: 2, registry: true, startTimeout: 300_000 });
  t.after(() => cluster.stop());
  const script = 'console.log("{bootstrap_servers}", process.env.KAFKA_BOOTSTRAP_SERVERS, process.env.SCHEMA_REGISTRY_URL)';
  const application = await cluster.run([process.execPath, "-e", script]);
  await application.wait(slow);
  await cluster.node(2, "relocate", slow);
  await cluster.node(1, "pause", { failover: false, ...slow });
  await application.restart(slow);
  await application.wait(slow);
  const attached = await attach(cluster.controlUrl);
  const { bootstrapServers, registry } = attached;
  await attached.stop();
  assert.equal(application.output.trim(), `${bootstrapServers} ${bootstrapServers} ${registry.split(",")[1]}`);
});
