package main

import (
	"context"
	"time"

	suite "chronik/go_suite"

	"github.com/IBM/sarama"
)

var _ suite.Transactions = library{}

type transactor struct{ producer }

func newTransactor(id string, timeout time.Duration) (transactor, error) {
	config := settings()
	idempotent(config)
	config.Producer.Transaction.ID = id
	config.Producer.Transaction.Timeout = timeout
	config.Producer.Transaction.Retry.Max = 2 * idempotentRetries
	made, err := newProducer(config)
	return transactor{made}, err
}

func (library) Transactor(id string, timeout time.Duration) (suite.Transactor, error) {
	return newTransactor(id, timeout)
}

func (transactor transactor) Begin() error { return refused(transactor.BeginTxn()) }

func (transactor transactor) End(_ context.Context, commit bool) error {
	if commit {
		return refused(transactor.CommitTxn())
	}
	return refused(transactor.AbortTxn())
}

func (library) ReadCommitted(ctx context.Context, topic string, start int64, count int) ([]suite.Record, error) {
	config := settings()
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.MaxWaitTime = retryPause
	return read(ctx, topic, map[int32]int64{0: start}, count, config)
}

func (lib library) Copy(ctx context.Context, group, source, target string, count int, commit bool) error {
	copier, err := newTransactor(group, suite.TransactionTimeout)
	if err != nil {
		return err
	}
	defer copier.Close()
	start, err := lib.Committed(ctx, group, source, 0)
	if err != nil {
		return err
	}
	records, err := lib.ReadCommitted(ctx, source, max(start, 0), count)
	if err != nil {
		return err
	}
	if err := copier.Begin(); err != nil {
		return err
	}
	if _, err := copier.Send(ctx, target, suite.Copies(records)); err != nil {
		return err
	}
	next := map[string][]*sarama.PartitionOffsetMetadata{source: {{Offset: records[count-1].Offset + 1}}}
	if err := copier.AddOffsetsToTxn(next, group); err != nil {
		return refused(err)
	}
	return copier.End(ctx, commit)
}
