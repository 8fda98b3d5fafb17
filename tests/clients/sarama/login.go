//go:build login

package main

import (
	suite "chronik/go_suite"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

func init() {
	logIn = func(config *sarama.Config) {
		asked, login := suite.Security, &config.Net.SASL
		login.Enable = true
		login.Mechanism = sarama.SASLMechanism(asked.Mechanism)
		login.User, login.Password = asked.User, asked.Password
		login.TokenProvider = token(asked.Token)
		hash := scram.SHA256
		if login.Mechanism == sarama.SASLTypeSCRAMSHA512 {
			hash = scram.SHA512
		}
		login.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &conversation{hash: hash} }
	}
}

type token string

func (token token) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: string(token)}, nil
}

// conversation is SCRAM by the library that Sarama's examples use: Sarama has none of its own.
type conversation struct {
	*scram.ClientConversation
	hash scram.HashGeneratorFcn
}

func (conversation *conversation) Begin(user, password, authorization string) error {
	client, err := conversation.hash.NewClient(user, password, authorization)
	if err == nil {
		conversation.ClientConversation = client.NewConversation()
	}
	return err
}
