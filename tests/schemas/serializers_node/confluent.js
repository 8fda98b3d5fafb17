// @confluentinc/schemaregistry. Its index would also load the libraries of four key services.
"use strict";

const { createFileRegistry, createMutableRegistry, fromBinary, fromJson, toJson } = require("@bufbuild/protobuf");
const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");
const { SchemaRegistryClient } = require("@confluentinc/schemaregistry/dist/schemaregistry-client");
const { AvroDeserializer, AvroSerializer } = require("@confluentinc/schemaregistry/dist/serde/avro");
const { JsonDeserializer, JsonSerializer } = require("@confluentinc/schemaregistry/dist/serde/json");
const { ProtobufDeserializer, ProtobufSerializer } = require("@confluentinc/schemaregistry/dist/serde/protobuf");
const { HeaderSchemaIdSerializer, SerdeType } = require("@confluentinc/schemaregistry/dist/serde/serde");

const SERIALIZERS = { AVRO: AvroSerializer, JSON: JsonSerializer, PROTOBUF: ProtobufSerializer };
const DESERIALIZERS = { AVRO: AvroDeserializer, JSON: JsonDeserializer, PROTOBUF: ProtobufDeserializer };

// It would otherwise try a dead node for seconds, with each request.
function newClient(job) {
  return new SchemaRegistryClient({ baseURLs: job.registries, retriesWaitMs: 20 });
}

// As protoc would put it into generated code.
function orderDescriptor(schemas) {
  const set = fromBinary(FileDescriptorSetSchema, Buffer.from(schemas.descriptors, "base64"));
  return createFileRegistry(set).getMessage("shop.Order");
}

async function register(client, { schemas, topic }) {
  const { type: schemaType, subject } = schemas;
  await client.register(subject, { schemaType, schema: schemas.customer });
  const references = [{ name: schemas.reference, subject, version: 1 }];
  await client.register(`${topic}-value`, { schemaType, schema: schemas.order, references });
}

// Without schemas in the job, the serializer derives one from the order. Such a schema has no references.
async function serialize(job) {
  const [client, { schemas }, headers] = [newClient(job), job, {}];
  const config = { validate: true, schemaIdSerializer: job.inHeader ? HeaderSchemaIdSerializer : undefined };
  let order = job.order;
  if (schemas.type === "PROTOBUF") {
    const descriptor = orderDescriptor(schemas);
    order = fromJson(descriptor, order);
    config.registry = createMutableRegistry(descriptor);
  } else if (schemas.order) {
    await register(client, job);
    config.useLatestVersion = true;
  }
  config.autoRegisterSchemas = !config.useLatestVersion;
  const serializer = new SERIALIZERS[schemas.type](client, SerdeType.VALUE, config);
  return { value: await serializer.serialize(job.topic, order, headers), headers };
}

async function deserialize(job, record) {
  const deserializer = new DESERIALIZERS[job.schemas.type](newClient(job), SerdeType.VALUE, { validate: true });
  const order = await deserializer.deserialize(job.topic, record.value, record.headers);
  return job.schemas.type === "PROTOBUF" ? toJson(orderDescriptor(job.schemas), order) : order;
}

module.exports = { serialize, deserialize };
