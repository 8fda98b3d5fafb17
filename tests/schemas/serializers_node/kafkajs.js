// @kafkajs/confluent-schema-registry.
"use strict";

const { SchemaRegistry } = require("@kafkajs/confluent-schema-registry");

// protobufjs takes the symbols of an enum as numbers.
const STATUSES = ["OPEN", "PAID"];

function newRegistry(job) {
  return new SchemaRegistry({ host: job.registries[0] });
}

async function serialize(job) {
  const [registry, { schemas, order }] = [newRegistry(job), job];
  const { type, subject } = schemas;
  await registry.register({ type, schema: schemas.customer }, { subject });
  const references = [{ name: schemas.reference, subject, version: 1 }];
  const { id } = await registry.register({ type, schema: schemas.order, references }, { subject: `${job.topic}-value` });
  const status = type === "PROTOBUF" ? STATUSES.indexOf(order.status) : order.status;
  return { value: await registry.encode(id, { ...order, status }) };
}

function deserialize(job, record) {
  return newRegistry(job).decode(record.value);
}

module.exports = { serialize, deserialize };
