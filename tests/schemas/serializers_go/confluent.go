package main

import (
	"fmt"
	"strings"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
)

type confluent struct{}

func (confluent) write(it job, value any) (int64, error) {
	serializer, err := newSerializer(it)
	if err != nil {
		return 0, err
	}
	record := kafka.Message{TopicPartition: kafka.TopicPartition{Topic: &it.Topic}}
	if record.Headers, record.Value, err = serializer.SerializeWithHeaders(it.Topic, value); err != nil {
		return 0, err
	}
	producer, err := kafka.NewProducer(&kafka.ConfigMap{
		"bootstrap.servers":  it.Bootstrap,
		"message.timeout.ms": int(patience.Milliseconds()),
	})
	if err != nil {
		return 0, err
	}
	defer producer.Close()
	delivered := make(chan kafka.Event, 1)
	if err := producer.Produce(&record, delivered); err != nil {
		return 0, err
	}
	place := (<-delivered).(*kafka.Message).TopicPartition
	return int64(place.Offset), place.Error
}

func (confluent) read(it job, into any) error {
	deserializer, err := newDeserializer(it)
	if err != nil {
		return err
	}
	consumer, err := kafka.NewConsumer(&kafka.ConfigMap{
		"bootstrap.servers":  it.Bootstrap,
		"group.id":           "unused",
		"enable.auto.commit": false,
	})
	if err != nil {
		return err
	}
	defer consumer.Close()
	if err := consumer.Assign([]kafka.TopicPartition{{Topic: &it.Topic, Offset: kafka.Offset(it.Offset)}}); err != nil {
		return err
	}
	for {
		record, err := consumer.ReadMessage(patience)
		if err == nil {
			return deserializer.DeserializeWithHeadersInto(it.Topic, record.Headers, record.Value, into)
		}
		// The consumer tells of each broker that is down, and goes on.
		if told, ok := err.(kafka.Error); !ok || told.IsTimeout() || told.IsFatal() {
			return err
		}
	}
}

func newClient(it job) (schemaregistry.Client, error) {
	return schemaregistry.NewClient(schemaregistry.NewConfig(strings.Join(it.Registries, ",")))
}

func newSerializer(it job) (serde.Serializer, error) {
	client, err := newClient(it)
	if err != nil {
		return nil, err
	}
	framing := serde.PrefixSchemaIDSerializer
	if it.InHeader {
		framing = serde.HeaderSchemaIDSerializer
	}
	if it.Schemas.Type == "PROTOBUF" {
		serializer, err := protobuf.NewSerializer(client, serde.ValueSerde, protobuf.NewSerializerConfig())
		if err == nil {
			serializer.SchemaIDSerializer = framing
		}
		return serializer, err
	}
	config, err := register(client, it)
	if err != nil {
		return nil, err
	}
	if it.Schemas.Type == "AVRO" {
		serializer, err := avrov2.NewSerializer(client, serde.ValueSerde, &avrov2.SerializerConfig{SerializerConfig: *config})
		if err == nil {
			serializer.SchemaIDSerializer = framing
		}
		return serializer, err
	}
	checking := jsonschema.SerializerConfig{SerializerConfig: *config, EnableValidation: true}
	serializer, err := jsonschema.NewSerializer(client, serde.ValueSerde, &checking)
	if err == nil {
		serializer.SchemaIDSerializer = framing
	}
	return serializer, err
}

// Without schemas in the job, the serializer derives one from the struct. Such a schema has no references.
func register(client schemaregistry.Client, it job) (*serde.SerializerConfig, error) {
	config, given := serde.NewSerializerConfig(), it.Schemas
	if given.Order == "" {
		return config, nil
	}
	config.AutoRegisterSchemas, config.UseLatestVersion = false, true
	customer := schemaregistry.SchemaInfo{SchemaType: given.Type, Schema: given.Customer}
	if _, err := client.Register(given.Subject, customer, false); err != nil {
		return nil, err
	}
	references := []schemaregistry.Reference{{Name: given.Reference, Subject: given.Subject, Version: 1}}
	info := schemaregistry.SchemaInfo{SchemaType: given.Type, Schema: given.Order, References: references}
	_, err := client.Register(it.Topic+"-value", info, false)
	return config, err
}

func newDeserializer(it job) (serde.Deserializer, error) {
	client, err := newClient(it)
	if err != nil {
		return nil, err
	}
	switch it.Schemas.Type {
	case "AVRO":
		return avrov2.NewDeserializer(client, serde.ValueSerde, avrov2.NewDeserializerConfig())
	case "PROTOBUF":
		return protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig())
	case "JSON":
		// With EnableValidation this version refuses every struct.
		return jsonschema.NewDeserializer(client, serde.ValueSerde, jsonschema.NewDeserializerConfig())
	}
	return nil, fmt.Errorf("no format %s", it.Schemas.Type)
}
