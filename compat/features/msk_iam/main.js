// Writes a record with kafkajs and an IAM login. Prints "ok" or "refused".
// Arguments: "signer" or "mechanism", the bootstrap servers, the CA file and the topic.
'use strict';

const fs = require('fs');
const { createMechanism } = require('@jm18457/kafkajs-msk-iam-authentication-mechanism');
const { generateAuthToken } = require('aws-msk-iam-sasl-signer-js');
const { Kafka, logLevel } = require('kafkajs');

const [library, servers, authority, topic] = process.argv.slice(2);
const region = process.env.AWS_REGION;

async function token() {
  return { value: (await generateAuthToken({ region })).token };
}

async function run() {
  const producer = new Kafka({
    brokers: servers.split(','),
    ssl: { ca: fs.readFileSync(authority) },
    sasl: library === 'signer' ? { mechanism: 'oauthbearer', oauthBearerProvider: token } : createMechanism({ region }),
    logLevel: logLevel.NOTHING,
    retry: { retries: 0 },
  }).producer();
  await producer.connect();
  await producer.send({ topic, messages: [{ value: 'value' }] });
  await producer.disconnect();
}

run().then(() => 'ok', (error) => { console.error(error); return 'refused'; })
  .then((outcome) => { console.log(outcome); process.exit(0); });
