package main

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/hamba/avro/v2"
	"github.com/jhump/protoreflect/desc/protoparse"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/proto"
)

// The package sr talks to the registry and makes both framings. Its user brings the formats, and sets the header.
type franz struct{}

const idHeader = "__value_schema_id"

var framing sr.ConfluentHeader

// A format with one schema.
type codec struct {
	encode func(any) ([]byte, error)
	decode func([]byte, any) error
	// Of the order among the messages of its file.
	index []int
}

func (franz) write(it job, value any) (int64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	registry, err := sr.NewClient(sr.URLs(it.Registries...))
	if err != nil {
		return 0, err
	}
	created, err := create(ctx, registry, it)
	if err != nil {
		return 0, err
	}
	format, err := codecOf(ctx, registry, created.Schema)
	if err != nil {
		return 0, err
	}
	record := kgo.Record{Topic: it.Topic}
	if it.InHeader {
		var guid []byte
		if guid, err = framing.AppendEncodeGUID(nil, created.GUID, format.index); err == nil {
			record.Headers = []kgo.RecordHeader{{Key: idHeader, Value: guid}}
			record.Value, err = format.encode(value)
		}
	} else {
		var serde sr.Serde
		serde.Register(created.ID, value, sr.EncodeFn(format.encode), sr.Index(format.index...))
		record.Value, err = serde.Encode(value)
	}
	if err != nil {
		return 0, err
	}
	client, err := kgo.NewClient(seeds(it))
	if err != nil {
		return 0, err
	}
	defer client.Close()
	err = client.ProduceSync(ctx, &record).FirstErr()
	return record.Offset, err
}

func (franz) read(it job, into any) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	record, err := fetch(ctx, it)
	if err != nil {
		return err
	}
	registry, err := sr.NewClient(sr.URLs(it.Registries...))
	if err != nil {
		return err
	}
	if len(record.Headers) > 0 {
		guid, _, err := framing.DecodeGUID(record.Headers[0].Value)
		if err != nil {
			return err
		}
		found, err := registry.SchemaByGUID(ctx, guid)
		if err != nil {
			return err
		}
		format, err := codecOf(ctx, registry, found.Schema)
		if err != nil {
			return err
		}
		return format.decode(record.Value, into)
	}
	id, _, err := framing.DecodeID(record.Value)
	if err != nil {
		return err
	}
	schema, err := registry.SchemaByID(ctx, id)
	if err != nil {
		return err
	}
	format, err := codecOf(ctx, registry, schema)
	if err != nil {
		return err
	}
	var serde sr.Serde
	serde.Register(id, into, sr.DecodeFn(format.decode), sr.Index(format.index...))
	return serde.Decode(record.Value, into)
}

func seeds(it job) kgo.Opt {
	return kgo.SeedBrokers(strings.Split(it.Bootstrap, ",")...)
}

func fetch(ctx context.Context, it job) (*kgo.Record, error) {
	place := map[string]map[int32]kgo.Offset{it.Topic: {0: kgo.NewOffset().At(it.Offset)}}
	client, err := kgo.NewClient(seeds(it), kgo.ConsumePartitions(place))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	for {
		fetches := client.PollRecords(ctx, 1)
		if records := fetches.Records(); len(records) > 0 {
			return records[0], nil
		}
		if err := fetches.Err(); err != nil {
			return nil, err
		}
	}
}

func create(ctx context.Context, registry *sr.Client, it job) (sr.SubjectSchema, error) {
	given := it.Schemas
	var kind sr.SchemaType
	if err := kind.UnmarshalText([]byte(given.Type)); err != nil {
		return sr.SubjectSchema{}, err
	}
	customer, err := registry.CreateSchema(ctx, given.Subject, sr.Schema{Type: kind, Schema: given.Customer})
	if err != nil {
		return customer, err
	}
	references := []sr.SchemaReference{{Name: given.Reference, Subject: customer.Subject, Version: customer.Version}}
	return registry.CreateSchema(ctx, it.Topic+"-value", sr.Schema{Type: kind, Schema: given.Order, References: references})
}

// Parses the texts that the registry has, of the schema and of its one reference.
func codecOf(ctx context.Context, registry *sr.Client, schema sr.Schema) (codec, error) {
	if len(schema.References) != 1 {
		return codec{}, fmt.Errorf("the schema has the references %v", schema.References)
	}
	reference := schema.References[0]
	customer, err := registry.SchemaByVersion(ctx, reference.Subject, reference.Version)
	if err != nil {
		return codec{}, err
	}
	switch schema.Type {
	case sr.TypeAvro:
		return avroCodec(schema.Schema, customer.Schema.Schema)
	case sr.TypeProtobuf:
		return protobufCodec(map[string]string{"order": schema.Schema, reference.Name: customer.Schema.Schema})
	}
	return codec{encode: json.Marshal, decode: json.Unmarshal}, nil
}

func avroCodec(order, customer string) (codec, error) {
	var known avro.SchemaCache
	if _, err := avro.ParseWithCache(customer, "", &known); err != nil {
		return codec{}, err
	}
	parsed, err := avro.ParseWithCache(order, "", &known)
	return codec{
		encode: func(value any) ([]byte, error) { return avro.Marshal(parsed, value) },
		decode: func(bytes []byte, into any) error { return avro.Unmarshal(parsed, bytes, into) },
	}, err
}

func protobufCodec(files map[string]string) (codec, error) {
	parsed, err := protoparse.Parser{Accessor: protoparse.FileContentsFromMap(files)}.ParseFiles("order")
	if err != nil {
		return codec{}, err
	}
	return codec{
		encode: func(value any) ([]byte, error) { return proto.Marshal(value.(proto.Message)) },
		decode: func(bytes []byte, into any) error { return proto.Unmarshal(bytes, into.(proto.Message)) },
		index:  []int{parsed[0].UnwrapFile().Messages().ByName("Order").Index()},
	}, nil
}
