package main

import (
	"fencepost.test/matrix/contract"
	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

func secure(config *sarama.Config) {
	tls, sasl := &config.Net.TLS, &config.Net.SASL
	tls.Config = contract.TLS()
	tls.Enable = tls.Config != nil
	if sasl.User, sasl.Password = contract.Scram(); sasl.User != "" {
		sasl.Enable, sasl.Mechanism = true, sarama.SASLTypeSCRAMSHA512
		sasl.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &conversation{} }
	}
}

// conversation supplies SCRAM, which sarama leaves to the application.
type conversation struct{ *scram.ClientConversation }

func (c *conversation) Begin(user, password, authzID string) error {
	client, err := scram.SHA512.NewClient(user, password, authzID)
	if err == nil {
		c.ClientConversation = client.NewConversation()
	}
	return err
}
