//go:build login

package main

import (
	suite "chronik/go_suite"

	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"
)

func init() {
	var err error
	switch asked := suite.Security; asked.Mechanism {
	case "PLAIN":
		mechanism = plain.Mechanism{Username: asked.User, Password: asked.Password}
	case "SCRAM-SHA-256":
		mechanism, err = scram.Mechanism(scram.SHA256, asked.User, asked.Password)
	case "SCRAM-SHA-512":
		mechanism, err = scram.Mechanism(scram.SHA512, asked.User, asked.Password)
	default:
		panic("kafka-go has no " + asked.Mechanism)
	}
	if err != nil {
		panic(err)
	}
}
