package main

import (
	suite "chronik/go_suite"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// security is TLS and the login, as far as the environment asks for them.
func security() []kgo.Opt {
	asked := suite.Security
	var options []kgo.Opt
	if asked.TLS != nil {
		options = append(options, kgo.DialTLSConfig(asked.TLS))
	}
	if asked.Mechanism != "" {
		options = append(options, kgo.SASL(map[string]sasl.Mechanism{
			"PLAIN":         plain.Auth{User: asked.User, Pass: asked.Password}.AsMechanism(),
			"SCRAM-SHA-256": scram.Auth{User: asked.User, Pass: asked.Password}.AsSha256Mechanism(),
			"SCRAM-SHA-512": scram.Auth{User: asked.User, Pass: asked.Password}.AsSha512Mechanism(),
			"OAUTHBEARER":   oauth.Auth{Token: asked.Token}.AsMechanism(),
		}[asked.Mechanism]))
	}
	return options
}
