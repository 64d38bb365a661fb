// Delivers a record of the year 1970, as a client does that has made it before a check.
"use strict";

const { once } = require("node:events");
const net = require("node:net");

/** A record batch with one record, whose value is "late". */
const BATCH = Buffer.from("00000000000000000000003cffffffff02da9bb46a00000000000000000000000003e800000000000003e8ffffffffffffffffffffffffffff000000011400000001086c61746500", "hex");

module.exports = async (cluster, topic) => {
  const int = (number, size = 4) => Buffer.from(number.toString(16).padStart(2 * size, "0"), "hex");
  // Produce v3 without a client id and a transaction, with acks=1, for one topic and its partition 0.
  const head = Buffer.from("0000000300000001ffffffff00010000753000000001", "hex");
  const request = Buffer.concat([head, int(topic.length, 2), Buffer.from(topic), int(1), int(0), int(BATCH.length), BATCH]);
  const [host, port] = cluster.brokers[0].split(":");
  const socket = net.connect(Number(port), host);
  socket.write(Buffer.concat([int(request.length), request]));
  await once(socket, "data");
  socket.destroy();
};
