// Writes and reads orders with the serializers of confluent-kafka-go and of franz-go.
// Each line of input is a job, and gets one line of output: see ../serializers.py.
package main

import (
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

const patience = 60 * time.Second

type job struct {
	Library, Bootstrap, Topic string
	Registries                []string
	Schemas                   schemas
	// A job with an order writes it. Any other reads the record at the offset.
	Order    json.RawMessage
	InHeader bool
	Offset   int64
}

type schemas struct {
	Type, Order, Customer, Reference, Subject string
	Descriptors                               []byte
}

type order struct {
	Number   int32 `avro:"number" json:"number"`
	Customer struct {
		Name string `avro:"name" json:"name"`
	} `avro:"customer" json:"customer"`
	Status string            `avro:"status" json:"status"`
	Items  []string          `avro:"items" json:"items"`
	Labels map[string]string `avro:"labels" json:"labels"`
}

type library interface {
	write(it job, value any) (offset int64, err error)
	read(it job, into any) error
}

var libraries = map[string]library{"confluent-kafka-go": confluent{}, "franz-go": franz{}}

func main() {
	jobs, answers := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var it job
		if err := jobs.Decode(&it); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		result, err := it.run()
		answer := map[string]any{"result": result}
		if err != nil {
			answer = map[string]any{"error": err.Error()}
		}
		if err := answers.Encode(answer); err != nil {
			log.Fatal(err)
		}
	}
}

func (it job) run() (any, error) {
	value, err := it.Schemas.emptyOrder()
	if err != nil {
		return nil, err
	}
	message, isMessage := value.(proto.Message)
	if it.Order == nil {
		if err = libraries[it.Library].read(it, value); err != nil || !isMessage {
			return value, err
		}
		text, err := protojson.Marshal(message)
		return json.RawMessage(text), err
	}
	if isMessage {
		err = protojson.Unmarshal(it.Order, message)
	} else {
		err = json.Unmarshal(it.Order, value)
	}
	if err != nil {
		return nil, err
	}
	return libraries[it.Library].write(it, value)
}

// A message has the descriptors that protoc would put into generated code.
func (it schemas) emptyOrder() (any, error) {
	if it.Type != "PROTOBUF" {
		return &order{}, nil
	}
	var set descriptorpb.FileDescriptorSet
	if err := proto.Unmarshal(it.Descriptors, &set); err != nil {
		return nil, err
	}
	files, err := protodesc.NewFiles(&set)
	if err != nil {
		return nil, err
	}
	found, err := files.FindDescriptorByName("shop.Order")
	if err != nil {
		return nil, err
	}
	return dynamicpb.NewMessage(found.(protoreflect.MessageDescriptor)), nil
}
