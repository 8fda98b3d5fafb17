package main

import (
	"context"
	"errors"
	"time"

	suite "chronik/go_suite"

	"github.com/twmb/franz-go/pkg/kgo"
)

var _ suite.Transactions = library{}

type transactor struct{ producer }

func transactional(id string, timeout time.Duration, more ...kgo.Opt) []kgo.Opt {
	manual := kgo.RecordPartitioner(kgo.ManualPartitioner())
	return base(append(more, kgo.TransactionalID(id), kgo.TransactionTimeout(timeout), manual)...)
}

func (library) Transactor(id string, timeout time.Duration) (suite.Transactor, error) {
	client, err := kgo.NewClient(transactional(id, timeout)...)
	return transactor{producer{client}}, err
}

func (transactor transactor) Begin() error { return refused(transactor.client.BeginTransaction()) }

func (transactor transactor) End(ctx context.Context, commit bool) error {
	return refused(transactor.client.EndTransaction(ctx, kgo.TransactionEndTry(commit)))
}

func (library) ReadCommitted(ctx context.Context, topic string, start int64, count int) ([]suite.Record, error) {
	return read(ctx, topic, map[int32]int64{0: start}, count, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
}

func (library) Copy(ctx context.Context, group, source, target string, count int, commit bool) error {
	session, err := kgo.NewGroupTransactSession(transactional(
		group, suite.TransactionTimeout, kgo.ConsumerGroup(group), kgo.ConsumeTopics(source),
		kgo.FetchMaxWait(200*time.Millisecond),
	)...)
	if err != nil {
		return err
	}
	defer session.Close()
	var records []suite.Record
	for len(records) < count {
		fetches := session.PollRecords(ctx, count-len(records))
		if err := fetches.Err(); err != nil {
			return refused(err)
		}
		records = append(records, converted(fetches)...)
	}
	if err := session.Begin(); err != nil {
		return refused(err)
	}
	if _, err := (producer{session.Client()}).Send(ctx, target, suite.Copies(records)); err != nil {
		return err
	}
	committed, err := session.End(ctx, kgo.TransactionEndTry(commit))
	if err == nil && committed != commit {
		return errors.New("the library aborted the transaction")
	}
	return refused(err)
}
