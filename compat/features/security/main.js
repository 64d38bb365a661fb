// Writes a record and reads it back over a protected listener, with kafkajs. Prints "ok" or "refused".
'use strict';

const fs = require('fs');
const { Kafka, logLevel } = require('kafkajs');

const login = JSON.parse(fs.readFileSync(process.argv[2], 'utf8'));

async function token() {
  const form = { grant_type: 'client_credentials', client_id: login.user, client_secret: login.password };
  const response = await fetch(login.token_url, { method: 'POST', body: new URLSearchParams(form) });
  const found = await response.json();
  if (!found.access_token) throw new Error(`no token: ${JSON.stringify(found)}`);
  return { value: found.access_token };
}

function settings() {
  const chosen = { brokers: [login.bootstrap], logLevel: logLevel.NOTHING, retry: { retries: 2 } };
  if (login.ca) {
    chosen.ssl = { ca: fs.readFileSync(login.ca) };
    if (login.certificate) {
      chosen.ssl.cert = fs.readFileSync(login.certificate);
      chosen.ssl.key = fs.readFileSync(login.key);
    }
  }
  if (login.mechanism === 'OAUTHBEARER') {
    chosen.sasl = { mechanism: 'oauthbearer', oauthBearerProvider: token };
  } else if (login.mechanism) {
    chosen.sasl = { mechanism: login.mechanism.toLowerCase(), username: login.user, password: login.password };
  }
  return chosen;
}

async function run() {
  const kafka = new Kafka(settings());
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic: login.topic, messages: [{ value: 'value' }] });
  await producer.disconnect();
  const consumer = kafka.consumer({ groupId: `js-${process.pid}` });
  await consumer.connect();
  await consumer.subscribe({ topic: login.topic, fromBeginning: true });
  await new Promise((resolve) => consumer.run({ eachMessage: resolve }));
  await consumer.disconnect();
}

run().then(() => 'ok', (error) => { console.error(error); return 'refused'; })
  .then((outcome) => { console.log(outcome); process.exit(0); });
