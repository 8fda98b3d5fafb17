// Writes and reads orders with KafkaJS, and the serializers of Confluent or of KafkaJS's registry client.
// Each line of input is a job, and gets one line of output: see ../serializers.py.
"use strict";

const readline = require("node:readline");
const { Kafka, Partitioners, logLevel } = require("kafkajs");

const LIBRARIES = {
  "@confluentinc/schemaregistry": require("./confluent"),
  "@kafkajs/confluent-schema-registry": require("./kafkajs"),
};

async function write(kafka, job) {
  const message = await LIBRARIES[job.library].serialize(job);
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  try {
    const [sent] = await producer.send({ topic: job.topic, messages: [message] });
    return Number(sent.baseOffset);
  } finally {
    await producer.disconnect();
  }
}

// KafkaJS reads in groups only.
async function read(kafka, job) {
  const consumer = kafka.consumer({ groupId: `${job.topic}-${job.offset}`, maxWaitTimeInMs: 50 });
  await consumer.connect();
  try {
    await consumer.subscribe({ topic: job.topic, fromBeginning: true });
    const record = await new Promise((resolve, reject) => {
      const eachMessage = async ({ message }) => Number(message.offset) === job.offset && resolve(message);
      consumer.run({ autoCommit: false, eachMessage }).catch(reject);
    });
    return await LIBRARIES[job.library].deserialize(job, record);
  } finally {
    await consumer.disconnect();
  }
}

async function main() {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const job = JSON.parse(line);
    const retry = { initialRetryTime: 50, maxRetryTime: 1000, retries: 60 };
    const kafka = new Kafka({ brokers: job.bootstrap.split(","), logLevel: logLevel.NOTHING, retry });
    const answer = await (job.order ? write : read)(kafka, job).then(
      (result) => ({ result }),
      (error) => ({ error: error.stack }),
    );
    console.log(JSON.stringify(answer));
  }
}

main();
